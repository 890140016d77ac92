// The likeliest errors, and then the random images of an audit, until the table is accurate enough.
import { make } from "../../page.js";
import { percent, restsOn } from "../accuracy.js";
import { counted, link, note, redraw, write } from "../elements.js";
import { pageAddress, store } from "../store.js";
import { aboutAlone } from "./alone.js";
import { Source } from "./source.js";

const USUAL = 0.99;

export class Checking extends Source {
  goal = make("input", { type: "text", inputMode: "decimal", size: 4, required: true, autocomplete: "off" });
  aim = make("button");
  form = make("form", { className: "buttons", onsubmit: (event) => this.submit(event) }, make("label", {}, "Wanted accuracy ", this.goal, " %"), this.aim);
  controls = [make("div")];
  panel = [make("div"), make("div")];

  submit(event) {
    event.preventDefault();
    const wanted = Number(this.goal.value.replace(",", ".").replace("%", ""));
    if (!(wanted >= 50 && wanted <= 100)) return store.refuse("Give an accuracy of 50 to 100 %, such as 99.");
    return store.change("goal", { accuracy: wanted }, () => {
      this.goal.blur();
      this.grid.load({ isFresh: true });
    });
  }

  async find() {
    const { stage, name, images } = await store.post("check");
    // each answer may end the audit, so the others are only loaded ahead
    return name ? { stage, images, suggestion: name, isLikely: true } : { stage, images, isAlone: true, asksAgain: true };
  }

  describe({ stage, suggestion, images }) {
    const { check, complete, needed } = store.state;
    if (images.length && suggestion) return [`Are these all “${suggestion}”?`, "The likeliest errors. Select any that is not, and give it its class. Then confirm the others."];
    if (images.length) return aboutAlone(images[0]);
    if (needed && stage) return ["First label a few images", "Checking begins with 40 labels of two classes or more."];
    if (stage === "goal") return ["How accurate must your table be?", "The table gives every image a class. Checking ends with a statement about it."];
    if (stage !== "done" || !check?.text) return ["Finding the likely errors", complete ? "This takes a moment." : "This begins once all images have a vector. You can label meanwhile."];
    return [`The table ${check.find.length ? "has" : "is"} ${check.text}`, ""];
  }

  advice(stage) {
    const { check, needed, skipped } = store.state;
    if (needed) return [link("Label images", pageAddress(""), { className: "button main" })];
    if (stage === "goal") {
      return [make(
        "ol", {}, make("li", {}, "You correct the images whose class is most likely wrong. The classifier learns from each answer."),
        make("li", {}, "You answer some random images. They show how many errors can be left."),
        make("li", {}, "You get a statement such as “at least 99 % right, with 95 % confidence”."),
      ), note("95 % takes far less work than 99 %. You can change it later, and stop at any time.")];
    }
    if (stage !== "done" || !check?.text) return [];
    const isMissed = check.at_least < check.goal - 1e-9;
    return [
      make("p", {}, restsOn(check), isMissed ? ` The images that you were unsure about keep it below ${percent(check.goal)} %.` : ""),
      skipped && make("p", {}, link(`Look again at ${counted(skipped, "unsure image")}`, pageAddress("", { skipped: true }))),
      link("Go to the results", pageAddress("results"), { className: "button main" }),
    ];
  }

  draw({ stage, images }) {
    const { check, needed, skipped } = store.state, goal = percent(check?.goal ?? USUAL);
    const isFirst = stage === "goal" && !images.length, home = isFirst ? this.panel[1] : this.controls[0];
    redraw(this.panel[0], [stage, check, needed, skipped], () => this.advice(stage));
    if (this.form.parentNode !== home) home.append(this.form);
    if (this.goal.drawn !== goal) Object.assign(this.goal, { value: goal, drawn: goal });
    this.form.hidden = Boolean(needed) || !stage;
    write(this.aim, check?.goal ? "Change" : "Start checking");
    this.aim.className = check?.goal ? "" : "main";
  }
}
