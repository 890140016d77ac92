// A grid of any images, of which the ticked ones get a class at once. The map, the searches and the poor images share it.
import { make } from "../page.js";
import { Answers } from "./answers.js";
import { button, labelLink, loaded, number, redraw, tickable, tickedIn, tile } from "./elements.js";
import { store } from "./store.js";
import { Sight, View } from "./view.js";

export const PAGE = 24;
const keyOf = ({ id, stamp, label }) => JSON.stringify([id, stamp, label]);

export function write(element, text) {
  redraw(element, text, () => [text]);
}

/**
 * A batch has `find`, which gets the `images` from the place `start` on, and their `total`. Only images without a
 * label can be ticked. The others link to "Review", which knows how to correct a label of the random sample.
 */
export class Batch extends View {
  shown = { images: [] };
  sight = new Sight(600, 0.9);
  answers = new Answers((label, isTyped) => this.save(label, isTyped));
  isTickedAtFirst = false;
  #saved = new Map(); // image -> the start of the page on which it got its label

  constructor(query) {
    super(query);
    this.element.className = "batch";
    this.tiles = make("div", { className: "tiles review", onchange: () => this.draw() });
    this.all = button("", "", () => this.tickAll(this.ticked.length < this.open.length));
    this.previous = button("Previous", "", () => this.turnTo(this.shown.start - PAGE));
    this.next = button("Next", "ArrowRight", () => this.turnTo(this.shown.start + PAGE));
    this.place = make("span", { className: "note" });
    this.tools = make("div", { className: "buttons" }, this.all, this.previous, this.next, this.place);
    this.naming = make("div", { className: "answers" }, this.answers.form, this.answers.buttons, this.answers.unsure("?"));
    this.choices = make("div", { className: "buttons" });
    this.element.append(this.choices, this.naming, this.tools, this.tiles);
  }

  get start() {
    return Math.max(0, Math.trunc(Number(this.query.get("start"))) || 0);
  }

  get open() {
    return this.shown.images.filter(({ label }) => !label);
  }

  get ticked() {
    const ids = tickedIn(this.tiles);
    return this.open.filter(({ id }) => ids.has(id));
  }

  caption() {
    return "";
  }

  async fetch() {
    const { start } = this, found = await this.find(start);
    if (!found) return undefined;
    const tiles = found.images.map((one) => this.tileOf(one));
    const readable = await Promise.all(tiles.map((one) => loaded(Object.assign(one.querySelector("img"), { loading: "eager" }))));
    const [images, kept] = [found.images, tiles].map((list) => list.filter((_, at) => readable[at]));
    return { ...found, start, images, tiles: kept };
  }

  tileOf(image) {
    const words = this.caption(image), figure = image.label ? tile(image) : tickable(image, this.isTickedAtFirst);
    figure.querySelector("figcaption")?.remove();
    if (words) figure.append(make("figcaption", { textContent: words, title: image.id }));
    if (image.label) figure.append(Object.assign(labelLink(image), { className: "labelled" }));
    return figure;
  }

  /** Images that stay keep their ticks. */
  show({ tiles = [], ...found } = { images: [] }) {
    const before = this.shown, ticks = new Set(this.ticked.map(keyOf)), earlier = new Set(before.images.map(keyOf));
    this.shown = found;
    if (String(before.images.map(keyOf)) === String(found.images.map(keyOf))) return;
    found.images.forEach((one, at) => {
      if (!one.label && earlier.has(keyOf(one))) tiles[at].querySelector("input").checked = ticks.has(keyOf(one));
    });
    this.tiles.replaceChildren(...tiles);
    this.sight.watch([...this.tiles.querySelectorAll("input + img")]);
  }

  tickAll(checked) {
    for (const box of this.tiles.querySelectorAll("input")) box.checked = checked;
    this.draw();
  }

  turnTo(start) {
    if (store.isChanging) return;
    this.remember({ start: Math.max(0, start) });
    this.load();
  }

  /** Shows other images, from their first page on. */
  restart(changes) {
    this.remember({ ...changes, start: 0 });
    this.#saved.clear();
    this.show();
    this.load();
  }

  save(label, isTyped) {
    const { ticked, open } = this, { start, total } = this.shown;
    if (!open.length || !this.mayAnswer()) return undefined;
    if (!ticked.length) return store.refuse("First tick the images that are of this class.");
    return store.answer(ticked.map((one) => [one, { label, asked: label ? "confirmed" : "skipped", is_typed: isTyped }]), () => {
      for (const { id } of ticked) this.#saved.set(id, start);
      const isDone = this.isTickedAtFirst || ticked.length === open.length;
      this.turnTo(isDone && start + PAGE < total ? start + PAGE : start);
    });
  }

  changedOutside({ labels }) {
    if (labels || !this.shown.images.length) this.load();
  }

  travelled({ images }) {
    this.turnTo(this.#saved.get(images[0]?.id) ?? this.start);
  }

  draw() {
    const { images, start, total = 0 } = this.shown, { open, ticked } = this;
    this.answers.draw();
    this.naming.hidden = !images.length;
    this.tools.hidden = !total && !images.length;
    this.all.disabled = !open.length;
    write(this.all, open.length && ticked.length === open.length ? "Untick all" : "Tick all");
    this.previous.disabled = !start;
    this.next.disabled = !(start + PAGE < total);
    const range = start < total ? `${number(start + 1)} to ${number(Math.min(start + PAGE, total))} of ${number(total)}. ` : "";
    write(this.place, `${range}${ticked.length} ticked.${this.sight.hidden ? " Scroll to see all." : ""}`);
    this.tiles.inert = store.isChanging;
  }
}
