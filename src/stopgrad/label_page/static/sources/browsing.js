// Images that need no class to be found: a part of the map, poor images, duplicates, and those that were answered last.
import { make } from "../../page.js";
import { button, counted, note, number, write } from "../elements.js";
import { partOfMap } from "../map.js";
import { store } from "../store.js";
import { PAGE, pageOf, Source } from "./source.js";

export const SELECT = "Select images, and give them a class.";
const KINDS = {
  contrast: ["blank", "The blankest images", "The number is the contrast."],
  sharpness: ["blurred", "The most blurred images", "The number is the sharpness."],
};

export class MapPart extends Source {
  async find(start) {
    const { title, ids } = partOfMap(this.query.get("part")) ?? {};
    return ids && { title, total: ids.length, images: await store.current(ids.slice(start, start + PAGE).map((id) => ({ id }))) };
  }

  describe({ title, total }) {
    if (!title) return ["Choose a part of the map", "Draw around some images, or click a cluster. They appear here."];
    return [`${title}: ${counted(total, "image")}`, `The most typical come first. ${SELECT}`];
  }
}

export class Latest extends Source {
  async find() {
    const images = await store.current(await store.get("recent"));
    return { images, total: images.length };
  }

  describe({ images }) {
    return ["Your latest answers", images.length ? "The last one comes first. To correct one, select it and give it its class." : "There are none since the command was started."];
  }
}

export class Poor extends Source {
  hasCaptions = true;
  scan = { total: 0, left: 0 };
  kind = make("select", { onchange: () => this.grid.go({ by: this.kind.value }) }, ...Object.entries(KINDS).map(([by, [name]]) => new Option(name, by)));
  enough = button("Show those so far", "", () => { this.isEnough = true; });
  again = button("Measure the rest", "", () => {
    this.isEnough = false;
    this.grid.go({}, { replaces: true, isFresh: true });
  });
  controls = [make("label", {}, "Show ", this.kind), this.enough, this.again];
  panel = [note("")];
  #search = 0; // counts the calls of `find`, so that only the last one goes on measuring

  get by() {
    return this.query.get("by") === "sharpness" ? "sharpness" : "contrast";
  }

  async find(start) {
    const search = ++this.#search, { by } = this;
    do {
      this.scan = await store.get("poor", { by, start, measure: !this.isEnough });
      store.emit("change");
    } while (this.scan.left && !this.isEnough && search === this.#search && this.grid.source === this);
    return this.scan;
  }

  caption({ score }) {
    return score.toFixed(this.by === "contrast" ? 1 : 2);
  }

  get measured() {
    const { total, left } = this.scan;
    return left ? `${number(total)} of ${number(total + left)} images are measured. ` : "";
  }

  describe() {
    const [, heading, unit] = KINDS[this.by];
    return [heading, `${this.measured}Select the useless ones, and give them a class of their own. ${unit}`];
  }

  draw() {
    this.kind.value = this.by;
    this.panel[0].textContent = this.measured;
    this.enough.hidden = !this.scan.left || !this.grid.isLoading || Boolean(this.isEnough);
    this.again.hidden = !this.scan.left || this.grid.isLoading;
  }
}

export class Duplicates extends Source {
  hasCaptions = true;
  aside = button("", "", () => store.change("set_aside", this.unwanted), { title: "Results no longer count them. The files stay where they are." });
  back = button("", "", () => store.change("set_aside", []));
  controls = [this.aside, this.back];

  /** The selected images, or else all but one of each group. */
  get unwanted() {
    const { selection, page } = this.grid;
    return selection.length ? selection.map(({ id }) => id) : page?.extra ?? [];
  }

  draw() {
    const count = this.unwanted.length, { aside, tiled } = store.state;
    write(this.aside.words, this.grid.selection.length ? `Set the ${number(count)} selected aside` : `Keep one of each group, and set ${number(count)} aside`);
    write(this.back.words, `Bring back the ${number(aside)} set aside`);
    this.aside.hidden = !count || tiled;
    this.back.hidden = !aside;
  }

  async find(start) {
    if (!store.state.complete) return undefined;
    const groups = (await store.get("duplicates")).filter(({ images }) => images.length > 1);
    const copies = groups.flatMap(({ images, exact, across_splits: across }, at) => images.map((one) => ({ ...one, group: at + 1, exact, across })));
    const extra = groups.flatMap(({ images }) => images.filter((one) => one !== (images.find(({ label }) => label) ?? images[0])).map(({ id }) => id));
    return { ...await pageOf(copies, start), groups: groups.length, extra };
  }

  caption({ group, exact, across, score, split, id }) {
    return `${group} · ${exact ? "exact" : score.toFixed(3)}${across ? ` · ${split}` : ""} · ${id}`;
  }

  describe({ groups }) {
    if (!groups) return ["Duplicates", groups === 0 ? "No copies were found." : "Copies are shown once all images have a vector."];
    return [`${counted(groups, "group")} of copies`, "Below each image are its group, and how closely its edges match those of the group's first."];
  }
}
