// Label one image after the other.
import { make } from "../page.js";
import { Answers } from "./answers.js";
import { button, counted, enlarge, labelLink, loaded, picture, redraw, tile } from "./elements.js";
import { question } from "./shares.js";
import { store } from "./store.js";
import { Sight, View } from "./view.js";

const SIDE = 768;
const AHEAD = 6; // pictures that are loaded before their turn
const WHY = {
  chosen: "Chosen because its label helps with many others.",
  random: "Drawn at random, so there is no suggestion.",
  directed: "Drawn at random from a sample whose shares are uncertain, so there is no suggestion.",
  audit: "Drawn at random for the audit, so there is no suggestion.",
};

export class Single extends View {
  queue = []; // the first one is on the screen
  isQueueCurrent = true;
  sight = new Sight(300, 0.5);
  answers = new Answers((label, isTyped) => this.answer(label, isTyped));

  constructor(query) {
    super(query);
    this.stage = make("div", { className: "stage" });
    this.recent = make("div", { className: "tiles recent" });
    this.random = make("input", { type: "checkbox", checked: query.has("random") });
    this.directed = make("input", { type: "checkbox", checked: query.has("directed") });
    this.random.onchange = () => this.restart({ random: this.random.checked, directed: false });
    this.directed.onchange = () => this.restart({ directed: this.directed.checked, random: false });
    this.skipped = button("", "", () => this.restart({ skipped: !this.query.has("skipped") }));
    const tools = make(
      "div", { className: "buttons" }, this.answers.unsure(),
      button("Enlarge", "+", () => this.queue.length && enlarge(this.queue[0])), this.skipped,
    );
    const answers = make(
      "div", { className: "answers" }, this.answers.form, this.answers.buttons, tools,
      make("label", { className: "note" }, this.random, " Only random images, to measure the accuracy"),
      make("label", { className: "note" }, this.directed, " Random images of the samples with the least certain shares"),
    );
    this.element.append(make("div", { className: "single" }, this.stage, answers), this.recent);
  }

  get isDirected() {
    return this.query.has("directed") && !this.query.has("skipped");
  }

  restart(changes) {
    this.remember(changes);
    for (const box of ["random", "directed"]) this[box].checked = this.query.has(box);
    this.queue = [];
    this.load();
  }

  picture(image) {
    return picture(image, SIDE, { around: store.state.tiled });
  }

  /** Returns the rest of the queue, or else a new one, from its first image that can be shown. */
  async fetch() {
    let { queue } = this;
    if (!this.isQueueCurrent) queue = (await store.current(queue)).filter(({ label }) => !label);
    const wanted = { only_random: this.query.has("random"), skipped: this.query.has("skipped") };
    const next = () => (this.isDirected ? store.post("directed", question()) : store.get("next", wanted));
    return await this.readable(queue) ?? this.readable(await next());
  }

  async readable(queue) {
    for (const [at, image] of queue.entries()) {
      const [element] = [image, ...queue.slice(at + 1, at + AHEAD)].map((one) => this.picture(one));
      if (await loaded(element)) return { queue: queue.slice(at), element };
    }
    return undefined;
  }

  show({ queue = [], element } = {}) {
    Object.assign(this, { queue, isQueueCurrent: true });
    if (element && element.src === this.stage.firstChild?.src) return;
    const shown = element ? [element] : [];
    this.stage.replaceChildren(...shown);
    this.sight.watch(shown);
    if (!store.classes.length) this.answers.field.focus({ preventScroll: true });
  }

  changedOutside({ labels }) {
    this.isQueueCurrent &&= !labels;
    if (labels || !this.queue.length) this.load();
  }

  travelled({ way, images, name, suggested }) {
    const isOwn = way === "undo" && images.length === 1 && !name && !suggested;
    if (isOwn) this.queue = [images[0], ...this.queue.filter(({ id }) => id !== images[0].id)];
    if (way === "redo") this.queue = this.queue.filter(({ id }) => !images.some((one) => one.id === id));
    this.changedOutside({ labels: true });
  }

  /** Saves the class of the image on the screen; no name skips it. */
  answer(label, isTyped) {
    const [now] = this.queue;
    if (!now || !this.mayAnswer()) return undefined;
    return store.answer([[now, { label, asked: label ? now.asked : "skipped", is_typed: isTyped }]], () => {
      this.queue = this.queue.filter(({ id }) => id !== now.id);
      if (!this.queue.length) this.remember({ skipped: false });
      this.load();
    });
  }

  draw() {
    const { classes, tiled, skipped } = store.state, [now] = this.queue, isOfSkipped = this.query.has("skipped");
    if (!this.isLoading) {
      const left = `No ${isOfSkipped ? "skipped " : this.query.has("random") ? "random " : ""}image is left to label`;
      const heading = now ? (tiled ? "What is in the frame?" : "What is this?") : store.state.fault || this.isDirected ? "Waiting" : left;
      redraw(this.heading, heading, () => [heading]);
      redraw(this.about, this.advice(now), () => [this.advice(now)]);
    }
    this.skipped.hidden = !skipped && !isOfSkipped;
    const words = isOfSkipped ? "Back to new images" : `Show ${counted(skipped ?? 0, "skipped image")}`;
    redraw(this.skipped, words, () => [words]);
    this.answers.draw(now?.suggestion);
    const recent = (store.summary?.recent ?? []).filter(({ id }) => id !== now?.id); // its label from a grid would be a hint
    redraw(this.recent, recent, () => recent.map((one) => tile(one, one.label ? labelLink(one) : "(no label)")));
  }

  advice(now) {
    if (store.state.fault) return "The page goes on by itself once this is mended.";
    if (!now && this.isDirected) return "These images come once the shares are estimated, which needs two classes and all vectors. If none comes, none is left.";
    if (!now && this.query.has("random")) return "Untick “Only random images” to go on with the others.";
    if (!now) return store.state.complete ? "" : "More may come when the work in the background is done.";
    if (!store.classes.length) return "Type the name of its class and press Enter. After that, the class has a key.";
    if (store.classes.length === 1) return "Press its key for the same class, or type the name of another one.";
    return this.query.has("skipped") ? "You have skipped this one before." : WHY[now.asked];
  }
}
