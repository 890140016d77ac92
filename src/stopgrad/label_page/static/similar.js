// Search by picture, and groups of duplicates.
import { ask, make } from "../page.js";
import { button, tile } from "./images.js";
import { address } from "./labels.js";

const GROUPS = 30, MEMBERS = 24; // shown at a time

export class Search {
  constructor(root, labels, act) {
    this.labels = labels;
    this.heading = make("h1", { textContent: "Search by picture" });
    this.tiles = make("div", { className: "tiles" });
    const file = make("input", { type: "file", onchange: () => act(() => this.upload(file.files[0])) });
    const about = make("p", { className: "note", textContent: "Choose a file, or enlarge any image and follow “Similar images”." });
    root.append(this.heading, about, make("div", { className: "buttons" }, make("label", {}, "Picture ", file)), this.tiles);
  }

  async load(query) {
    const id = query?.get("id");
    if (id) this.draw(id, await ask(address("similar", { id })));
  }

  async upload(file) {
    if (file) this.draw(file.name, await this.labels.post("search", file));
  }

  draw(name, found) {
    this.heading.textContent = `Similar to ${name}${this.labels.state.complete ? "" : ", among the images that are ready"}`;
    this.tiles.replaceChildren(...found.map(({ id, similarity }) => tile(id, `${similarity.toFixed(2)} ${id}`, this.labels.state)));
  }
}

export class Duplicates {
  constructor(root, labels, act) {
    Object.assign(this, { labels, act });
    this.about = make("p", { className: "note", role: "status" });
    this.list = make("div", { className: "groups" });
    this.more = button("Show more", "", () => this.draw(), { hidden: true });
    root.append(make("h1", { textContent: "Duplicates" }), this.about, this.list, this.more);
  }

  grown() {
    if (!this.groups) this.act(() => this.load());
  }

  async load() {
    const { complete } = this.labels.state;
    this.about.textContent = complete ? "Comparing the images …" : "Copies are shown once all images are embedded.";
    if (!complete) return;
    this.groups = await ask(address("duplicates"));
    const count = this.groups.length;
    this.about.textContent = count ? `${count} group${count > 1 ? "s" : ""} of copies. Your files are not changed.` : "No copies were found.";
    this.list.replaceChildren();
    this.draw();
  }

  draw() {
    for (const { ids, splits, across_splits: across, exact } of this.groups.splice(0, GROUPS)) {
      const textContent = `${ids.length} ${exact ? "exact" : "near"} copies${across ? ", across splits" : ""}`;
      const tiles = ids.slice(0, MEMBERS).map((id, i) => tile(id, across ? `${id} (${splits[i]})` : id, this.labels.state));
      this.list.append(make("div", {}, make("h2", { textContent }), make("div", { className: "tiles" }, ...tiles)));
    }
    this.more.hidden = !this.groups.length;
  }
}
