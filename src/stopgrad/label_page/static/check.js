// Check the likeliest errors in grids, and then audit random images, until the table is accurate enough.
import { make, ROOT } from "../page.js";
import { Answers } from "./answers.js";
import { button, counted, enlarge, loaded, note, picture, redraw, tickable, tickedIn } from "./elements.js";
import { percent, statement } from "./statement.js";
import { question } from "./shares.js";
import { store } from "./store.js";
import { Sight, View } from "./view.js";

const USUAL = 0.99, SIDE = 768;
const AHEAD = 4; // pictures of the audit that are loaded before their turn
const FOR_ONE = [300, 0.5], FOR_GRID = [600, 0.9]; // see Sight

/** An image of a grid may be `marked` as wrong, and then be `given` a label. An empty one skips it. */
export class Check extends View {
  shown = { images: [] }; // with the stage, and the class of a grid
  sight = new Sight(...FOR_GRID);
  answers = new Answers((label, isTyped) => (this.shown.name ? this.give(label, isTyped) : this.answer(label, isTyped)));

  constructor(query) {
    super(query);
    this.stage = make("div", { className: "stage" });
    this.tiles = make("div", { className: "tiles review", onchange: () => this.marksChanged() });
    this.words = make("span");
    this.confirm = button(this.words, "Enter", () => this.save(), { className: "main" });
    this.enlarge = button("Enlarge", "+", () => enlarge(this.shown.images[0]));
    const tools = make("div", { className: "buttons" }, this.answers.unsure(), this.enlarge);
    const answers = make("div", { className: "answers" }, this.confirm, this.answers.form, this.answers.buttons, tools);
    this.asking = make("div", {}, this.stage, answers, this.tiles);
    this.next = make("div", { className: "buttons" });
    this.goal = make("input", { type: "text", inputMode: "decimal", size: 5, required: true, autocomplete: "off" });
    this.aim = make("button");
    this.form = make("form", { className: "buttons" }, make("label", {}, "Wanted accuracy ", this.goal, " %"), this.aim);
    this.form.onsubmit = (event) => {
      event.preventDefault();
      this.aimAt(Number(this.goal.value.replace(",", ".").replace("%", "")));
    };
    this.element.append(this.asking, this.next, this.form);
  }

  aimAt(accuracy) {
    if (Number.isFinite(accuracy)) {
      store.change("goal", { accuracy }, ({ state }) => {
        if (state.check.stage !== "check") store.keep("check", null);
        this.goal.blur();
        this.load();
      });
    } else store.refuse("Give the accuracy as a number, such as 99.");
  }

  async fetch() {
    const round = await this.unconfirmed() ?? await store.post("check"), { name, images } = round;
    if (name) {
      const tiles = images.map((one) => tickable(one, Boolean(one.marked)));
      const readable = await Promise.all(tiles.map((one) => loaded(one.querySelector("img"))));
      return { ...round, images: images.filter((_, at) => readable[at]), elements: tiles.filter((_, at) => readable[at]) };
    }
    for (const [at, image] of images.entries()) {
      const [element] = images.slice(at, at + AHEAD).map((one) => picture(one, SIDE, { around: store.state.tiled }));
      if (await loaded(element)) return { ...round, images: [image], elements: [element] };
    }
    return { ...round, images: [] };
  }

  /** Returns what is left of the grid that was shown last, or was taken back. */
  async unconfirmed() {
    const { name, images } = store.kept("check") ?? {};
    if (!store.classes.includes(name)) return undefined;
    const stamps = new Map(images.map(({ id, stamp }) => [id, stamp]));
    const left = (await store.current(images)).filter(({ id, stamp, label }) => !label && stamp === stamps.get(id));
    return left.length ? { stage: "check", name, images: left } : undefined;
  }

  show({ elements = [], ...round } = { images: [] }) {
    const content = ({ name, images }) => JSON.stringify([name, images.map(({ id, stamp }) => [id, stamp])]);
    if (round.images.length && content(round) === content(this.shown)) return; // with the latest marks
    this.shown = round;
    this.tiles.replaceChildren(...(round.name ? elements : []));
    this.stage.replaceChildren(...(round.name ? [] : elements));
    this.sight.watch([]);
    this.sight = new Sight(...(round.name ? FOR_GRID : FOR_ONE));
    this.sight.watch([...this.asking.querySelectorAll("img")]);
    if (round.name) this.marksChanged();
  }

  changedOutside({ labels }) {
    if (labels || !this.shown.images.length) this.load();
  }

  travelled() {
    this.show();
    this.load();
  }

  marksChanged() {
    const marked = tickedIn(this.tiles), { name, images } = this.shown;
    for (const [at, one] of images.entries()) {
      const tile = this.tiles.children[at];
      one.marked = marked.has(one.id);
      tile.querySelector("figcaption")?.remove();
      if (one.given) tile.append(make("figcaption", { className: "given", textContent: one.given.label || "skipped" }));
    }
    store.keep("check", { name, images });
    store.refuse("");
  }

  /** Gives the marked images of the grid a class. Nothing is saved yet. */
  give(label, isTyped) {
    const { name, images } = this.shown, marked = images.filter((one) => one.marked);
    if (store.isChanging) return undefined;
    if (!marked.length) return store.refuse("First click the images that are wrong.");
    for (const one of marked) one.given = label === name ? undefined : { label, is_typed: isTyped };
    for (const box of this.tiles.querySelectorAll("input")) box.checked = false;
    this.marksChanged();
    return true;
  }

  save() {
    const { name, images } = this.shown;
    if (!name || images.some(({ marked }) => marked) || !this.mayAnswer()) return;
    const answerOf = ({ given = { label: name, is_typed: false } }) => ({ ...given, asked: given.label ? "confirmed" : "skipped", suggested: name });
    store.answer(images.map((one) => [one, answerOf(one)]), () => {
      store.keep("check", null);
      this.load();
    });
  }

  /** Saves the class of the audit's image; no name skips it. */
  answer(label, isTyped) {
    const [now] = this.shown.images;
    if (!now || !this.mayAnswer()) return undefined;
    return store.answer([[now, { label, asked: label ? now.asked : "skipped", is_typed: isTyped }]], () => this.load());
  }

  /** Returns the heading and the line below it. */
  advice() {
    const { stage, name, images } = this.shown, { check, complete, fault, tiled } = store.state;
    if (fault) return ["Waiting", "The page goes on by itself once this is mended."];
    if (name && images.length) return [`Are these all “${name}”?`, "These are the likeliest errors. Click any that is not, and choose its class."];
    if (images.length) return [tiled ? "What is in the frame?" : "What is this?", "Drawn at random for the audit, so there is no suggestion. A skipped image counts as an error."];
    if (stage === "goal") return ["Check until it is good enough", "You correct the likeliest errors, and then answer some random images. This ends with a statement about your table of classes."];
    if (stage === "labels") return ["First label a few images", "Checking begins with 40 labels of two classes or more."];
    if (stage !== "done" || !check?.text) return ["Finding the likely errors", complete ? "This takes a moment." : "This begins once all images have a vector. You can label meanwhile."];
    const missed = check.at_least < check.goal - 1e-9 ? ` The images that you have skipped keep it below ${percent(check.goal)} %.` : "";
    return [`The table is ${check.text}`, `${statement(check)}${missed}`];
  }

  draw() {
    const { stage, name, images } = this.shown, { check } = store.state;
    if (!this.isLoading) for (const [at, text] of this.advice().entries()) redraw([this.heading, this.about][at], text, () => [text]);
    this.asking.hidden = !images.length;
    this.asking.className = name ? "checked" : "single";
    this.answers.draw();
    const marked = images.filter((one) => one.marked).length, others = images.filter(({ given }) => given).length;
    let words = `Confirm ${images.length - others}${others ? ` and ${others} ${others > 1 ? "others" : "other"}` : ""}`;
    if (marked || this.sight.hidden) words = marked ? `Choose a class for ${marked}` : "Show the rest";
    redraw(this.words, words, () => [words]);
    this.confirm.hidden = !name;
    this.confirm.disabled = Boolean(marked);
    this.confirm.classList.toggle("waiting", this.isBusy);
    this.enlarge.hidden = Boolean(name);
    this.tiles.inert = store.isChanging;
    const out = store.summary?.out, skipped = stage === "done" && store.state.skipped;
    const { classifying, classified, outdated } = store.state;
    const written = classifying ? "Writing …" : classified && !outdated ? `It is in ${classified.out}.` : "";
    redraw(this.next, [stage, out, skipped, written], () => [
      ...(stage === "done" && out ? [button(`Write ${out}`, "", () => store.change("classify", question()), { className: "main" }), note(written)] : []),
      ...(skipped ? [make("a", { href: `${ROOT}label?skipped=true`, textContent: `Label ${counted(skipped, "skipped image")}` })] : []),
      ...(stage === "labels" ? [make("a", { href: `${ROOT}label`, textContent: "Label images one at a time" })] : []),
    ]);
    const goal = percent(check?.goal ?? USUAL), aim = check?.goal ? "Change" : "Start";
    if (this.goal.drawn !== goal) Object.assign(this.goal, { value: goal, drawn: goal });
    redraw(this.aim, aim, () => [aim]);
    this.aim.className = check?.goal ? "" : "main";
  }
}
