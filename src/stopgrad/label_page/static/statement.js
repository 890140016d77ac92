// What is known about the table of classes, and how much work is left until it is accurate enough.
import { make, ROOT } from "../page.js";
import { counted, note, redraw } from "./elements.js";
import { store } from "./store.js";

export const percent = (share) => String(Number((100 * share).toPrecision(10)));

/** Says what the bound rests on. */
export function statement({ audited }) {
  const sample = audited ? `It rests on ${counted(audited, "random image")}` : "It counts every image without a label as wrong";
  return `This is about the table of all these images, with your corrections. ${sample}, and takes your answers as true.`;
}

const roughly = (count, noun) => count && counted(Number(count.toPrecision(2)), noun);

function workLeft({ stage, goal, to_check: checks, to_audit: draws }, isChecking) {
  if (stage === "done") return [];
  const wanted = `${percent(goal)} %`, parts = [roughly(checks, "likely error"), roughly(draws, "random image")].filter(Boolean);
  const words = parts.length ? `Left for ${wanted}: about ${parts.join(" and ")}. ` : `You have asked for ${wanted}. `;
  const link = make("a", { href: `${ROOT}label/check`, textContent: "Go on checking" });
  return [make("p", {}, words, isChecking ? "" : stage === "labels" ? "Checking begins with 40 labels." : link)];
}

export class Statement {
  element = make("div", { className: "statement" });

  constructor(isChecking) {
    this.isChecking = isChecking;
  }

  draw() {
    const { check, fault } = store.state, isKnown = check?.goal && !fault;
    this.element.hidden = !isKnown;
    if (!isKnown) return;
    const isStated = check.audited || check.stage === "done", isReached = check.at_least >= check.goal - 1e-9;
    redraw(this.element, check, () => [
      make("h2", { textContent: `This table: ${isStated || isReached ? check.text : check.is_pending ? "being computed" : "not audited yet"}` }),
      ...(check.audited ? [note(`From ${counted(check.audited, "random image")}.`)] : []), ...(isReached ? [] : workLeft(check, this.isChecking)),
    ]);
  }
}
