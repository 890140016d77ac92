// Search by picture, and groups of duplicates.
import { make } from "../page.js";
import { button, counted, labelLink, tile } from "./elements.js";
import { store } from "./store.js";
import { View } from "./view.js";

const GROUPS = 30; // shown at a time

const captioned = (image, words) => tile(image, words, ...(image.label ? [" ", labelLink(image)] : []));

export class Search extends View {
  constructor(query) {
    super(query);
    this.tiles = make("div", { className: "tiles" });
    this.example = make("div", { className: "example" });
    const file = make("input", { type: "file" });
    file.onchange = () => {
      if (!file.files.length) return;
      store.error = "";
      this.remember({ id: "", upload: store.uploads.push({ file: file.files[0], preview: URL.createObjectURL(file.files[0]) }) });
      this.load();
    };
    this.element.append(make("div", { className: "buttons" }, this.example, make("label", {}, "Picture ", file)), this.tiles);
  }

  async fetch() {
    const id = this.query.get("id"), upload = store.uploads[this.query.get("upload") - 1], name = id ?? upload?.file.name;
    if (name !== this.name || upload !== this.upload) this.tiles.replaceChildren();
    Object.assign(this, { name, upload });
    this.heading.textContent = name ? `Similar to ${name}` : "Search by picture";
    this.example.replaceChildren();
    if (!name) return undefined;
    this.about.textContent = "Searching …";
    // a browser cannot show every format that the server reads
    if (upload) this.example.append(make("img", { src: upload.preview, alt: name, onerror: ({ target }) => target.remove() }));
    return id ? store.get("similar", { id }) : store.post("search", upload.file);
  }

  show(found = []) {
    const isPartial = found.length && !store.state.complete;
    this.about.textContent = isPartial ? "Among the images that are ready." : "Choose a file, or enlarge any image and follow “Similar images”.";
    this.tiles.replaceChildren(...found.map((one) => captioned(one, `${one.similarity.toFixed(2)} ${one.id}`)));
  }

  changedOutside({ labels }) {
    if (labels) this.load();
  }
}

export class Duplicates extends View {
  count = GROUPS;

  constructor(query) {
    super(query);
    this.heading.textContent = "Duplicates";
    this.list = make("div", { className: "groups" });
    this.more = button("Show more", "", () => {
      this.count += GROUPS;
      this.show(this.groups);
    }, { hidden: true });
    this.element.append(this.list, this.more);
  }

  async fetch() {
    this.about.textContent = "Comparing the images …";
    return store.state.complete ? (await store.get("duplicates")).filter(({ images }) => images.length > 1) : undefined;
  }

  show(groups) {
    this.groups = groups;
    this.about.textContent = groups?.length
      ? `${counted(groups.length, "group")} of copies. The number says how closely an image's edges match those of the first. Your files are not changed.`
      : groups ? "No copies were found." : "Copies are shown once all images are embedded.";
    this.list.replaceChildren(...(groups ?? []).slice(0, this.count).map(({ images, across_splits: across, exact }) => {
      const textContent = `${images.length} ${exact ? "exact" : "near"} copies${across ? ", across splits" : ""}`;
      const tiles = images.map((one) => captioned(one, `${one.score.toFixed(3)} ${one.id}${across ? ` (${one.split})` : ""}`));
      return make("div", { className: images.length > 6 ? "large" : "" }, make("h2", { textContent }), make("div", { className: "tiles" }, ...tiles));
    }));
    this.more.hidden = !(groups?.length > this.count);
  }

  changedOutside({ labels }) {
    if (labels || !this.groups) this.load();
  }
}
