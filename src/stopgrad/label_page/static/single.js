// Label one image after the other.
import { ask, make } from "../page.js";
import { button, enlarge, picture, tile } from "./images.js";
import { address, reviewAddress } from "./labels.js";

const DIGITS = [..."1234567890"], SIDE = 768, RECENT = 8;
const WHY = {
  chosen: "Chosen because its label helps with many others.",
  random: "Drawn at random, so there is no suggestion.",
};

export class Single {
  queue = [];

  constructor(root, labels, act) {
    Object.assign(this, { labels, act });
    this.heading = make("h1", { textContent: "What is this?", tabIndex: -1 });
    this.why = make("p", { className: "note", ariaLive: "polite" });
    this.stage = make("div", { className: "stage" });
    this.classes = make("div", { className: "classes" });
    this.recent = make("div", { className: "tiles recent" });
    this.known = make("datalist", { id: "classes" });
    this.name = make("input", { type: "text", id: "name", autocomplete: "off", maxLength: 100 });
    this.name.setAttribute("list", "classes");
    this.name.onkeydown = ({ key }) => { if (key === "Escape") this.heading.focus(); };
    this.random = make("input", { type: "checkbox", onchange: () => act(() => this.load()) });
    const form = make(
      "form", {}, make("label", { htmlFor: "name" }, make("kbd", { textContent: "N", ariaHidden: "true" }), "Name a class"),
      this.name, make("button", { textContent: "Save" }), this.known,
    );
    form.onsubmit = (event) => {
      event.preventDefault();
      if (this.name.value.trim()) act(() => this.answer(this.name.value));
    };
    const tools = ["Skip", "Undo", "Enlarge"].map((text) => button(text, text[0], () => act(this.keys()[text[0].toLowerCase()])));
    const answers = make(
      "div", { className: "answers" }, this.classes, form, make("div", { className: "buttons" }, ...tools),
      make("label", { className: "note" }, this.random, " Only random images, to measure the accuracy"),
    );
    root.append(this.heading, this.why, make("div", { className: "single" }, this.stage, answers), this.recent);
  }

  keys() {
    const [now] = this.queue;
    return {
      ...Object.fromEntries(this.labels.names.slice(0, DIGITS.length).map((name, i) => [DIGITS[i], () => this.answer(name)])),
      enter: () => now?.suggestion && this.answer(now.suggestion),
      n: () => this.name.focus(),
      s: () => this.answer(""),
      u: () => this.undo(),
      e: () => now && enlarge(now.id, this.labels.state),
    };
  }

  picture(id) {
    return picture(id, SIDE, this.labels.state.tiled);
  }

  /** A small image whose caption leads to where its label is corrected. */
  answered({ id, label }) {
    const figure = tile(id, label ? "" : "(no label)", this.labels.state);
    if (label) figure.lastChild.append(make("a", { href: reviewAddress({ name: label, id }), textContent: label, title: "Correct" }));
    return figure;
  }

  /** More images are ready, so there may be something to show again. */
  grown() {
    if (!this.queue.length) this.act(() => this.load());
  }

  async load() {
    this.queue = await ask(address("next", { only_random: this.random.checked }));
    for (const { id } of this.queue) this.picture(id); // loads them ahead
    await this.draw();
  }

  /** Saves the class of the image that is shown; no name skips it. */
  async answer(label) {
    if (!this.queue.length) return;
    const { id, asked } = this.queue[0];
    try {
      await this.labels.save([{ id, label, asked: label ? asked : "skipped" }]);
    } catch (error) {
      if (error.status === 409) await this.load();
      throw error;
    }
    this.name.value = "";
    this.queue.shift();
    await (this.queue.length ? this.draw() : this.load());
  }

  async undo() {
    const undone = await this.labels.undo();
    if (undone.length === 1 && !undone[0].was.label) this.queue.unshift({ id: undone[0].id, asked: undone[0].random ? "random" : "chosen" });
    await this.draw();
  }

  async draw() {
    const [now] = this.queue, first = !this.labels.names.length;
    const images = now ? [this.picture(now.id)] : [];
    await images[0]?.decode().catch(() => {}); // the name stands in for a file that has gone
    this.stage.replaceChildren(...images);
    const question = this.labels.state.tiled ? "What is in the frame?" : "What is this?";
    this.heading.textContent = now ? question : `No ${this.random.checked ? "random " : ""}image is left to label`;
    this.why.textContent = now ? WHY[now.asked] : "To start afresh, name a new file with --labels.";
    if (now && first) this.why.textContent = "Type the name of its class and press Enter. After that, the class has a key.";
    if (now && this.labels.names.length === 1) this.why.textContent = "Press 1 for the same class, or N to name another.";
    this.recent.replaceChildren(...this.labels.recent(RECENT).map((one) => this.answered(one)));
    this.drawClasses();
    (first ? this.name : this.heading).focus({ preventScroll: true });
  }

  drawClasses() {
    const { names } = this.labels, suggestion = this.queue[0]?.suggestion;
    const content = JSON.stringify([names, suggestion]);
    if (content === this.drawn) return; // new buttons would lose the focus, or a click
    this.drawn = content;
    this.known.replaceChildren(...names.map((name) => new Option(name)));
    this.classes.replaceChildren(...names.map((name, i) => {
      const one = button(name, DIGITS[i], () => this.act(() => this.answer(name)));
      if (name === suggestion) {
        one.className = "main";
        one.append(make("small", { textContent: " suggested: Enter" }));
      }
      return one;
    }));
    const suggested = this.classes.querySelector(".main");
    if (suggested) this.classes.scrollTop = suggested.offsetTop - this.classes.clientHeight / 2;
  }
}
