// What the server is computing in the background, and whether that has failed.
import { make } from "../page.js";
import { button, number, redraw } from "./elements.js";
import { store } from "./store.js";

function timeLeft(seconds) {
  if (!seconds) return "";
  return seconds < 60 ? "less than a minute left" : `about ${Math.round(seconds / 60)} min left`;
}

export class Progress {
  constructor() {
    this.bar = make("progress", { ariaLabel: "Work in the background" });
    this.words = make("span");
    this.working = make("p", { className: "note working", hidden: true }, this.bar, this.words);
    this.reason = make("span", { className: "wrong" });
    this.failed = make("p", { role: "alert", hidden: true }, this.reason, " ", button("Try again", "", () => store.change("retry")));
    this.element = make("div", {}, this.failed, this.working);
  }

  draw() {
    const { task, step, failure, ready, images } = store.state;
    this.failed.hidden = !failure;
    redraw(this.reason, failure, () => [failure ?? ""]);
    this.working.hidden = !task || Boolean(store.silence);
    if (!task) return;
    if (step?.total) this.bar.value = step.done / step.total;
    else this.bar.removeAttribute("value");
    const details = [step?.title.toLowerCase(), timeLeft(step?.seconds_left)].filter(Boolean).join(", ");
    const pool = ready < images ? ` Meanwhile, images are chosen among ${number(ready)} of ${number(images)}.` : "";
    this.words.textContent = `${task}${details && `: ${details}`}.${pool}`;
  }
}
