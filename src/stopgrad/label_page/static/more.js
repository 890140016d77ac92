// Find more images of one class. Each grid teaches the next one, by its ticked and its unticked images.
import { make } from "../page.js";
import { Batch, write } from "./batch.js";
import { button, counted, drawChoice } from "./elements.js";
import { store, viewAddress } from "./store.js";

export function moreLink(name) {
  const title = `Find more of “${name}”`;
  return make("a", { href: viewAddress("more", { name }), className: "more", textContent: "more", title, ariaLabel: title });
}

export class More extends Batch {
  constructor(query) {
    super(query);
    this.name = make("select", { onchange: () => this.restart({ name: this.name.value }) });
    this.words = make("span");
    this.confirm = button(this.words, "Enter", () => this.save(), { className: "main" });
    this.choices.append(make("label", {}, "Class ", this.name), this.all, this.confirm);
    this.tiles.classList.add("dozen");
    this.naming.remove();
    this.tools.remove();
  }

  get wanted() {
    return store.classes.find((one) => one === this.query.get("name")) ?? store.classes[0];
  }

  async find() {
    const name = this.wanted;
    return name && { name, ...await store.get("more", { name }) };
  }

  /** A grid that was taken back gets its ticks again. */
  show(found) {
    if (found?.name !== this.shown.name) super.show();
    super.show(found);
    for (const box of this.tiles.querySelectorAll("input")) box.checked ||= this.undone?.has(box.value);
    this.undone = undefined;
  }

  travelled({ name, images }) {
    if (name) this.remember({ name });
    this.undone = new Set(name ? images.filter(({ refuses }) => !refuses).map(({ id }) => id) : []);
    this.load();
  }

  save() {
    const { name } = this.shown, { open, ticked } = this;
    if (!open.length || !this.mayAnswer()) return;
    const confirmed = { label: name, asked: "confirmed", is_typed: false };
    store.answer(open.map((one) => [one, ticked.includes(one) ? confirmed : { refuses: name }]), () => this.load());
  }

  draw() {
    super.draw();
    const { name, refused } = this.shown, count = this.ticked.length;
    let about = store.classes.length ? "No image is left to offer." : "First label one image of the class, on the map or after a search.";
    if (this.open.length || this.isLoading) about = "Tick all that are of this class. The next grid learns from the others too.";
    if (refused) about += ` ${counted(refused, "image")} refused so far.`;
    if (name && !store.state.complete) about += " Not all images are ready yet.";
    write(this.heading, name ? `More of “${name}”` : "Find more");
    write(this.about, about);
    write(this.words, this.sight.hidden ? "Show the rest" : count ? `Confirm ${count}` : "None of these");
    drawChoice(this.name, this.wanted);
    this.confirm.disabled = !this.open.length;
    this.confirm.classList.toggle("waiting", this.isBusy);
  }
}
