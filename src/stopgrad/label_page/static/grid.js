// Confirm the suggestions for one class at once.
import { make, say } from "../page.js";
import { button, tickable } from "./images.js";

export class Grid {
  refused = new Map(); // class -> the images that the user has unticked

  constructor(root, labels, act) {
    this.labels = labels;
    this.heading = make("h1", { textContent: "Many at once", tabIndex: -1 });
    this.about = make("p", { className: "note" });
    this.name = make("select", { onchange: () => act(() => this.load()) });
    this.tiles = make("div", { className: "tiles", onchange: () => this.count() });
    this.words = make("span", { textContent: "Confirm" });
    this.confirm = button(this.words, "Enter", () => act(() => this.save()), { className: "main" });
    const undo = button("Undo", "U", () => act(() => this.undo()));
    const tools = make("div", { className: "buttons" }, make("label", {}, "Class ", this.name), this.confirm, undo);
    root.append(this.heading, this.about, tools, this.tiles);
  }

  keys() {
    return { enter: () => this.save(), u: () => this.undo() };
  }

  ids(selector) {
    return [...this.tiles.querySelectorAll(`input${selector}`)].map(({ value }) => value);
  }

  async load() {
    const { names, state } = this.labels, name = this.name.value || names[0];
    const refused = this.refused.get(name) ?? [];
    const ids = names.length > 1 ? await this.labels.post("grid", { name, refused }) : [];
    const tiles = ids.map((id) => tickable(id, true, state));
    await Promise.all(tiles.map((one) => one.querySelector("img").decode().catch(() => { one.querySelector("input").checked = false; })));
    this.shown = name;
    this.name.replaceChildren(...names.map((one) => new Option(one, one, false, one === name)));
    this.tiles.replaceChildren(...tiles);
    this.heading.textContent = ids.length ? `Are these all “${name}”?` : "No suggestions";
    this.about.textContent = ids.length
      ? "Untick those that are not. The least certain come last. Nothing is saved until you confirm."
      : names.length > 1 ? "Choose another class." : "First label images of two classes, one by one.";
    this.confirm.disabled = !ids.length;
    this.count();
  }

  count() {
    this.words.textContent = `Confirm ${this.ids(":checked").length}`;
  }

  async save() {
    const ticked = this.ids(":checked"), label = this.shown;
    this.refused.set(label, [...this.refused.get(label) ?? [], ...this.ids(":not(:checked)")]);
    try {
      if (ticked.length) await this.labels.save(ticked.map((id) => ({ id, label, asked: "confirmed" })));
    } catch (error) {
      if (error.status === 409) await this.load();
      throw error;
    }
    say(`${ticked.length} saved`);
    await this.load();
  }

  async undo() {
    say(`${(await this.labels.undo()).length} taken back`);
    await this.load();
  }
}
