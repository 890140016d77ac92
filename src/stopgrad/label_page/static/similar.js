// Search by pictures, and groups of duplicates.
import { make } from "../page.js";
import { Batch, write } from "./batch.js";
import { button, counted, labelLink, picture, redraw, tile } from "./elements.js";
import { store } from "./store.js";
import { View } from "./view.js";

const GROUPS = 30; // shown at a time
const EXAMPLES = 24; // their names must fit into the address

const captioned = (image, words) => tile(image, words, ...(image.label ? [" ", labelLink(image)] : []));

/** A file is sent again only if the encoder may have changed. */
async function vectorsOf(upload) {
  const { version } = store.state;
  if (upload.version !== version) Object.assign(upload, { vectors: await store.post("example", upload.file), version });
  return upload.vectors;
}

export class Search extends Batch {
  examples = { ids: [], uploads: [] }; // as the address names them

  constructor(query) {
    super(query);
    this.example = make("div", { className: "example" });
    const file = make("input", { type: "file", multiple: true });
    file.onchange = () => {
      const uploads = [...file.files].map((one) => store.uploads.push({ file: one, preview: URL.createObjectURL(one) }));
      if (uploads.length) this.searchBy([], uploads);
    };
    this.add = button("Add the ticked to the examples", "", () => {
      this.searchBy([...this.examples.ids, ...this.ticked.map(({ id }) => id)], this.examples.uploads);
    });
    this.choices.append(this.example, make("label", {}, "Pictures ", file));
    this.place.before(this.add);
  }

  searchBy(ids, uploads) {
    store.error = "";
    const distinct = [...new Set(ids)];
    if (distinct.length + uploads.length > EXAMPLES) return store.refuse(`A search takes up to ${EXAMPLES} examples. “Find more” uses all labels of a class.`);
    for (const [key, values] of [["id", distinct], ["upload", uploads]]) {
      this.query.delete(key);
      for (const value of values) this.query.append(key, value);
    }
    return this.restart({});
  }

  caption({ similarity, id }) {
    return `${similarity.toFixed(2)} ${id}`;
  }

  async find(start) {
    const ids = this.query.getAll("id"), uploads = this.query.getAll("upload").filter((one) => store.uploads[one - 1]);
    this.examples = { ids, uploads };
    store.emit("change");
    if (!ids.length && !uploads.length) return undefined;
    return store.post("similar", { ids, uploads: await Promise.all(uploads.map((one) => vectorsOf(store.uploads[one - 1]))), start });
  }

  draw() {
    super.draw();
    const { ids, uploads } = this.examples, names = [...ids, ...uploads.map((one) => store.uploads[one - 1].file.name)];
    redraw(this.example, this.examples, () => [
      ...ids.map((id) => picture({ id, stamp: store.state.listing })),
      // a browser cannot show every format that the server reads
      ...uploads.map((one, at) => make("img", { src: store.uploads[one - 1].preview, alt: names[ids.length + at] })),
    ].map((image, at) => button(image, "", () => {
      this.searchBy(ids.filter((_, own) => own !== at), uploads.filter((_, own) => ids.length + own !== at));
    }, { title: "Remove this example", ariaLabel: `Remove the example ${names[at]}` })));
    let about = "Choose one file or several, or enlarge any image and follow “Similar images”.";
    if (this.shown.images.length) about = `${store.state.complete ? "" : "Among the images that are ready. "}Tick some, and give them a class.`;
    else if (names.length && this.isLoading) about = "Searching …";
    write(this.heading, names.length ? `Similar to ${names.length > 1 ? `${names.length} examples` : names[0]}` : "Search by picture");
    write(this.about, about);
    this.add.disabled = !this.ticked.length;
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
