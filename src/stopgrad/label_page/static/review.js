// Look through the images of a class, correct labels, and rename or merge classes.
import { make } from "../page.js";
import { button, drawChoice, drawNames, number, redraw, tickable, tickedIn } from "./elements.js";
import { store } from "./store.js";
import { View } from "./view.js";

const PAGE = 48; // images that are added at a time

/** A line with a field for the name of a class, and its button. */
function nameForm(words, submit) {
  const field = make("input", { type: "text", autocomplete: "off", maxLength: 100, required: true });
  field.setAttribute("list", "classes");
  const action = make("button");
  const form = make("form", { className: "buttons" }, make("label", {}, `${words} `, field), action);
  form.onsubmit = (event) => {
    event.preventDefault();
    submit(field.value);
  };
  return { form, field, action };
}

export class Review extends View {
  shown = { images: [] }; // with their class; each change is about these, whatever is being loaded
  count = PAGE;

  constructor(query) {
    super(query);
    this.name = make("select", { onchange: () => this.choose({ name: this.name.value }) });
    this.which = make("select", {}, new Option("your labels", ""), new Option("predictions", "true"));
    this.which.value = query.has("predicted") ? "true" : "";
    this.which.onchange = () => this.choose({ predicted: this.which.value });
    this.names = make("datalist", { id: "classes" });
    this.tiles = make("div", { className: "tiles review", onchange: () => this.draw() });
    this.more = button("Show more", "", () => {
      this.count += PAGE;
      this.load();
    });
    this.renaming = nameForm("New name of the class", (name) => this.rename(name));
    this.renaming.field.oninput = () => this.draw();
    this.moving = nameForm("Class of the ticked images", (name) => this.relabel(name));
    this.remove = button("Remove their labels", "", () => this.relabel(""));
    this.moving.form.append(this.remove);
    this.moving.form.classList.add("sticky");
    this.moving.field.className = "takes-letters";
    const choices = make("div", { className: "buttons" }, make("label", {}, "Class ", this.name), make("label", {}, "Show ", this.which));
    this.element.append(choices, this.renaming.form, this.moving.form, this.names, this.tiles, this.more);
  }

  get wanted() {
    return store.classes.find((one) => one === this.query.get("name")) ?? store.classes[0];
  }

  get ticked() {
    const ids = tickedIn(this.tiles);
    return this.shown.images.filter(({ id }) => ids.has(id));
  }

  /** Shows other images, none of them ticked. */
  choose(changes) {
    this.remember({ ...changes, id: "" });
    this.count = PAGE;
    this.show();
    this.load();
  }

  async fetch() {
    const wanted = { name: this.wanted, predicted: this.query.has("predicted") };
    if (!wanted.name) return undefined;
    return { ...wanted, ...await store.post("members", { ...wanted, count: this.count, first: this.query.get("id") }) };
  }

  show(found = { images: [] }) {
    const keyOf = ({ id, stamp, label }) => JSON.stringify([id, stamp, label]);
    const ticked = new Set(this.ticked.map(keyOf)), first = this.shown.name ? null : this.query.get("id");
    this.shown = found;
    if (found.name) this.remember({ name: found.name });
    this.tiles.replaceChildren(...found.images.map((one) => {
      const tile = tickable(one, ticked.has(keyOf(one)) || one.id === first);
      if (one.instead) tile.append(make("figcaption", { textContent: `Perhaps ${one.instead}?` }));
      return tile;
    }));
  }

  changedOutside({ labels }) {
    if (labels) this.load();
  }

  travelled({ images }) {
    const isGone = !store.classes.includes(this.shown.name);
    this.choose(isGone && images.length ? { name: images[0].label } : {});
  }

  relabel(label) {
    if (!this.ticked.length || !this.mayAnswer()) return;
    // A corrected image stays in the random sample, or out of it.
    store.answer(this.ticked.map((one) => [one, { label, asked: label ? one.asked : "" }]), () => this.finish(this.moving, {}));
  }

  rename(typed) {
    if (!this.shown.name || !this.mayAnswer()) return;
    store.change("rename", { old: this.shown.name, new: typed }, ({ name }) => this.finish(this.renaming, { name }));
  }

  finish({ field }, changes) {
    field.value = "";
    field.blur();
    this.choose(changes);
  }

  draw() {
    const { name, predicted, total, images } = this.shown, count = this.ticked.length;
    const typed = this.renaming.field.value.trim().toLowerCase();
    const other = store.classes.find((one) => one !== name && one.toLowerCase() === typed);
    let about = `Tick those that are wrong. The ${predicted ? "least certain" : "most doubtful"} come first.`;
    if (!predicted) about += " Random images come last, unsorted and without hints, so check them all.";
    if (predicted && !store.state.complete) about += " Not all images have a prediction yet.";
    for (const [element, text] of [
      [this.heading, name ? `${number(total)} ${predicted ? "predicted" : "labelled"} as “${name}”` : "Review"],
      [this.about, store.classes.length ? about : "No image has a label yet."],
      [this.renaming.action, other ? `Merge into “${other}”` : "Rename"],
      [this.moving.action, `Save ${count}`],
    ]) redraw(element, text, () => [text]);
    drawChoice(this.name, this.wanted);
    drawNames(this.names);
    this.renaming.action.disabled = !name;
    this.moving.action.disabled = this.remove.disabled = !count;
    this.remove.hidden = Boolean(predicted);
    this.more.hidden = !(total > this.count) || !images.length;
  }
}
