// What the server is computing in the background, and whether that has failed.
import { ask, make } from "../page.js";
import { button } from "./images.js";
import { address, number, SILENT } from "./labels.js";

const EVERY = 1000; // ms between two requests

function timeLeft(seconds) {
  if (!seconds) return "";
  return seconds < 60 ? "less than a minute left" : `about ${Math.round(seconds / 60)} min left`;
}

export class Progress {
  /** `tell` gets each new state, and the one before it. */
  constructor(labels, act, tell) {
    this.tell = tell;
    this.bar = make("progress", { ariaLabel: "Work in the background" });
    this.words = make("span");
    this.working = make("p", { className: "note working", hidden: true }, this.bar, this.words);
    this.reason = make("span", { className: "wrong" });
    this.retry = button("Try again", "", () => act(() => labels.post("retry")));
    this.failed = make("p", { role: "alert", hidden: true }, this.reason, " ", this.retry);
    this.element = make("div", {}, this.failed, this.working);
  }

  async follow(signal) {
    let before;
    while (!signal.aborted) {
      let failure = SILENT;
      const now = await ask(address("progress")).catch((error) => {
        if (error.status === 403) failure = error.message; // a new server has a new token
      });
      if (signal.aborted) return;
      this.draw(now ?? { failure });
      this.retry.hidden = !now;
      if (now) this.tell(now, before);
      before = now;
      await new Promise((resolve) => { setTimeout(resolve, EVERY); });
    }
  }

  draw({ task, step, failure, ready, images }) {
    this.failed.hidden = !failure;
    if (this.reason.textContent !== (failure ?? "")) this.reason.textContent = failure;
    this.working.hidden = !task;
    if (!task) return;
    if (step?.total) this.bar.value = step.done / step.total;
    else this.bar.removeAttribute("value");
    const details = [step?.title.toLowerCase(), timeLeft(step?.seconds_left)].filter(Boolean).join(", ");
    const pool = ready < images ? ` Meanwhile, images are chosen among ${number(ready)} of ${number(images)}.` : "";
    this.words.textContent = `${task}${details && `: ${details}`}.${pool}`;
  }
}
