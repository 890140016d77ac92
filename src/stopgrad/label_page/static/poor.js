// Blank and blurred images. Their pixels tell, so this needs neither labels nor vectors.
import { make } from "../page.js";
import { Batch, write } from "./batch.js";
import { button, number } from "./elements.js";
import { store } from "./store.js";

const KINDS = {
  contrast: ["blank", "The blankest images", "The number is the contrast."],
  sharpness: ["blurred", "The most blurred images", "The number is the sharpness."],
};

export class Poor extends Batch {
  scan = { total: 0, left: 0 };
  #search = 0; // counts the calls of `find`, so that only the last one goes on measuring

  constructor(query) {
    super(query);
    this.kind = make("select", {}, ...Object.entries(KINDS).map(([by, [name]]) => new Option(name, by)));
    this.kind.value = this.by;
    this.kind.onchange = () => this.restart({ by: this.kind.value });
    this.enough = button("Show those so far", "", () => { this.isEnough = true; });
    this.again = button("Measure the rest", "", () => {
      this.isEnough = false;
      this.restart({});
    });
    this.choices.append(make("label", {}, "Show ", this.kind), this.enough, this.again);
  }

  get by() {
    return this.query.get("by") === "sharpness" ? "sharpness" : "contrast";
  }

  caption({ score }) {
    return score.toFixed(this.by === "contrast" ? 1 : 2);
  }

  async find(start) {
    const search = ++this.#search, { by } = this;
    let found;
    do {
      found = this.scan = await store.get("poor", { by, start, measure: !this.isEnough });
      store.emit("change");
    } while (found.left && !this.isEnough && search === this.#search);
    return found;
  }

  leave() {
    super.leave();
    this.#search += 1;
  }

  draw() {
    super.draw();
    const [, heading, unit] = KINDS[this.by], { total, left } = this.scan;
    const measured = `${number(total)} of ${number(total + left)} images are measured.`;
    const words = this.isLoading && !this.shown.images.length
      ? [left ? measured : "Measuring …"] : [left && measured, "Tick them and give them a class, until they look fine.", unit];
    write(this.heading, heading);
    write(this.about, words.filter(Boolean).join(" "));
    this.enough.hidden = !left || !this.isLoading || Boolean(this.isEnough);
    this.again.hidden = !left || this.isLoading;
  }
}
