// Look through the images of a class, correct labels, and rename or merge classes.
import { make, say } from "../page.js";
import { button, tickable } from "./images.js";
import { number } from "./labels.js";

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

export class Review {
  images = []; // those that are shown

  constructor(root, labels, act) {
    this.labels = labels;
    const onchange = () => act(() => this.load());
    this.heading = make("h1", { textContent: "Review", tabIndex: -1 });
    this.about = make("p", { className: "note" });
    this.name = make("select", { onchange });
    this.which = make("select", { onchange }, new Option("your labels", false), new Option("predictions", true));
    this.known = make("datalist", { id: "classes" });
    this.tiles = make("div", { className: "tiles review", onchange: () => this.drawButtons() });
    this.more = button("Show more", "", () => act(() => this.extend()), { hidden: true });
    this.renaming = nameForm("New name of the class", (name) => act(() => this.rename(name)));
    this.renaming.field.oninput = () => this.drawButtons();
    this.moving = nameForm("Class of the ticked images", (name) => act(() => this.relabel(name)));
    this.remove = button("Remove their labels", "", () => act(() => this.relabel("")));
    this.moving.form.append(this.remove);
    this.moving.form.classList.add("sticky");
    const choices = make(
      "div", { className: "buttons" }, make("label", {}, "Class ", this.name), make("label", {}, "Show ", this.which),
      button("Undo", "U", () => act(() => this.undo())),
    );
    root.append(this.heading, this.about, choices, this.renaming.form, this.moving.form, this.known, this.tiles, this.more);
  }

  keys() {
    return { u: () => this.undo() };
  }

  get predicted() {
    return this.which.value === "true";
  }

  get ticked() {
    const ids = new Set([...this.tiles.querySelectorAll("input:checked")].map(({ value }) => value));
    return this.images.filter(({ id }) => ids.has(id));
  }

  async load(query) {
    const { names } = this.labels, wanted = query?.get("name") ?? this.name.value;
    const name = names.includes(wanted) ? wanted : names[0];
    this.name.replaceChildren(...names.map((one) => new Option(one, one, false, one === name)));
    this.known.replaceChildren(...names.map((one) => new Option(one)));
    this.images = [];
    this.tiles.replaceChildren();
    if (name) await this.extend(query?.get("id"));
    else this.about.textContent = "No image has a label yet.";
    this.drawButtons();
  }

  /** Shows the next images. The image `first` comes before them, and is ticked. */
  async extend(first) {
    const name = this.name.value, { predicted } = this;
    const found = await this.labels.post("members", { name, predicted, first, shown: this.images.map(({ id }) => id) });
    this.images.push(...found.images);
    for (const { id, instead } of found.images) {
      const tile = tickable(id, id === first, this.labels.state);
      if (instead) tile.append(make("figcaption", { textContent: `Perhaps ${instead}?` }));
      this.tiles.append(tile);
    }
    this.more.hidden = !found.more;
    this.heading.textContent = `${number(found.total)} ${predicted ? "predicted" : "labelled"} as “${name}”`;
    this.about.textContent = `Tick those that are wrong. The ${predicted ? "least certain" : "most doubtful"} come first.`;
    if (!predicted) this.about.append(" Random images come last, unsorted and without hints, so check them all.");
    if (predicted && !this.labels.state.complete) this.about.append(" Not all images have a prediction yet.");
  }

  drawButtons() {
    const count = this.ticked.length, typed = this.renaming.field.value.trim().toLowerCase();
    const other = this.labels.names.find((one) => one !== this.name.value && one.toLowerCase() === typed);
    this.renaming.action.textContent = other ? `Merge into “${other}”` : "Rename";
    this.renaming.action.disabled = !this.name.value;
    this.moving.action.textContent = `Save ${count}`;
    this.moving.action.disabled = this.remove.disabled = !count;
    this.remove.hidden = this.predicted;
  }

  async relabel(label) {
    // A corrected image stays in the random sample, or out of it.
    const changes = this.ticked.map((one) => ({ id: one.id, label, asked: label ? one.asked : "", before: one.label }));
    try {
      await this.labels.save(changes);
    } catch (error) {
      if (error.status === 409) await this.load();
      throw error;
    }
    this.moving.field.value = "";
    say(`${changes.length} saved`);
    await this.load();
    this.heading.focus({ preventScroll: true });
  }

  async rename(typed) {
    const name = await this.labels.rename(this.name.value, typed);
    this.renaming.field.value = "";
    await this.load(new URLSearchParams({ name }));
    this.heading.focus({ preventScroll: true });
  }

  async undo() {
    say(`${(await this.labels.undo()).length} taken back`);
    await this.load();
  }
}
