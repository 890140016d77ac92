// Confirm the suggestions for one class at once.
import { make } from "../page.js";
import { button, drawChoice, loaded, redraw, tickable, tickedIn } from "./elements.js";
import { store } from "./store.js";
import { Sight, View } from "./view.js";

export class Grid extends View {
  shown = { images: [] }; // with their class
  sight = new Sight(600, 0.9);

  constructor(query) {
    super(query);
    this.name = make("select");
    this.name.onchange = () => {
      this.remember({ name: this.name.value });
      this.load();
    };
    this.tiles = make("div", { className: "tiles", onchange: () => this.ticksChanged() });
    this.words = make("span");
    this.confirm = button(this.words, "Enter", () => this.save(), { className: "main" });
    this.element.append(make("div", { className: "buttons" }, make("label", {}, "Class ", this.name), this.confirm), this.tiles);
  }

  get wanted() {
    return store.classes.find((one) => one === this.query.get("name")) ?? store.classes[0];
  }

  async fetch() {
    const name = this.wanted;
    if (store.classes.length < 2) return undefined;
    let images = (await store.current(store.grids.get(name) ?? [])).filter(({ label }) => !label);
    if (!images.length) {
      const earlier = store.kept(`unticked ${name}`) ?? [];
      images = (await store.post("grid", { name })).map((one) => ({ ...one, refuses: earlier.includes(one.id) }));
    }
    const tiles = images.map((one) => tickable(one, !one.refuses));
    const readable = await Promise.all(tiles.map((one) => loaded(one.querySelector("img"))));
    return { name, images: images.filter((_, at) => readable[at]), tiles: tiles.filter((_, at) => readable[at]) };
  }

  show({ name, images = [], tiles = [] } = {}) {
    const content = (shown) => JSON.stringify([shown.name, shown.images.map(({ id, stamp }) => [id, stamp])]);
    if (content({ name, images }) !== content(this.shown)) {
      this.tiles.replaceChildren(...tiles);
      this.sight.watch([...this.tiles.querySelectorAll("img")]);
    }
    this.shown = { name, images };
    if (name) this.ticksChanged();
  }

  ticksChanged() {
    const ticked = tickedIn(this.tiles), { name, images } = this.shown;
    for (const one of images) one.refuses = !ticked.has(one.id);
    store.grids.set(name, images);
    store.keep(`unticked ${name}`, images.filter(({ refuses }) => refuses).map(({ id }) => id));
    this.draw();
  }

  changedOutside({ labels }) {
    if (labels || !this.shown.images.length) this.load();
  }

  travelled({ name }) {
    if (name) {
      this.remember({ name });
      this.shown = { images: [] };
    }
    this.load();
  }

  save() {
    const { name, images } = this.shown;
    if (!images.length || !this.mayAnswer()) return;
    const confirmed = { label: name, asked: "confirmed", is_typed: false };
    store.answer(images.map((one) => [one, one.refuses ? { refuses: name } : confirmed]), () => {
      store.grids.delete(name);
      this.load();
    });
  }

  draw() {
    const { name, images } = this.shown, ticked = images.filter(({ refuses }) => !refuses).length;
    const heading = images.length ? `Are these all “${name}”?` : this.isLoading ? "Many at once" : "No suggestions";
    let about = store.classes.length > 1 ? "Choose another class." : "First label images of two classes, one by one.";
    if (images.length || this.isLoading) about = "Untick those that are not. The least certain come last. Nothing is saved until you confirm.";
    const words = this.sight.hidden ? "Show the rest" : `Confirm ${ticked}`;
    for (const [element, text] of [[this.heading, heading], [this.about, about], [this.words, words]]) redraw(element, text, () => [text]);
    drawChoice(this.name, this.wanted);
    this.confirm.disabled = !images.length;
    this.confirm.classList.toggle("waiting", this.isBusy);
    this.tiles.inert = store.isChanging;
  }
}
