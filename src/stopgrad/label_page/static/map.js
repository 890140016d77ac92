// A map of the folder, on which similar images lie together. Any part of it opens as a grid to label.
import { make } from "../page.js";
import { Batch, PAGE, write } from "./batch.js";
import { button, counted, number, picture, redraw } from "./elements.js";
import { Plane } from "./plane.js";
import { store, viewAddress } from "./store.js";
import { View } from "./view.js";

const PALETTE = ["#4c8bf5", "#f28e2b", "#2ca25f", "#d93a4a", "#9a6fd0", "#a5714f", "#e377c2", "#b8a90f", "#17b2c3", "#2f4b7c"];
const GREY = "#a9b0b9", LISTED = 30; // entries of the legend
const BANDS = [[0.6, "below 60 %", "#d93a4a"], [0.8, "60 to 80 %", "#f28e2b"], [0.95, "80 to 95 %", "#8fb8ea"], [Infinity, "95 % or more", "#1560a8"]];
const colourOf = (at) => PALETTE[at] ?? `hsl(${(at * 137.5) % 360} 60% ${38 + 12 * (at % 3)}%)`;

let map; // outlives the view, since it takes seconds to compute
const selections = []; // each with its `title` and the `ids` of its images

/** For each way to colour the map: the `names` of its parts, their colours as a `list`, and each image's part as an `index`. */
const COLOURINGS = {
  cluster() {
    const count = map.clusters.reduce((most, one) => Math.max(most, one + 1), 0), numbers = [...Array(count).keys()];
    return { names: numbers.map((at) => `cluster ${at + 1}`), list: numbers.map(colourOf), index: map.clusters };
  },
  class({ classes, index }) {
    const list = classes.map((name) => colourOf(store.state.classes.indexOf(name))); // a class keeps its key, and so its colour
    return { names: [...classes, "no class yet"], list: [...list, GREY], index: map.rows.map((row) => (index[row] < 0 ? classes.length : index[row])) };
  },
  confidence({ labelled, confidence }) {
    const band = (row) => (confidence[row] < 0 ? BANDS.length + !labelled[row] : BANDS.findIndex(([end]) => confidence[row] < end));
    return { names: [...BANDS.map((one) => one[1]), "labelled", "not known yet"], list: [...BANDS.map((one) => one[2]), "#2ca25f", GREY], index: map.rows.map(band) };
  },
  sample() {
    return { names: map.samples.map((name) => name || "no sample"), list: map.samples.map((name, at) => (name ? colourOf(at) : GREY)), index: map.sample };
  },
};

const membersOf = (index, part) => [...index.keys()].filter((one) => index[one] === part);

function sizesOf({ names, index }) {
  const sizes = names.map(() => 0);
  for (const part of index) sizes[part] += 1;
  return sizes;
}

class FolderMap extends View {
  constructor(query) {
    super(query);
    this.element.className = "map";
    this.heading.textContent = "Map";
    this.plane = new Plane({
      lassoed: (images) => this.open("Lasso", images),
      clicked: (one) => one >= 0 && this.openCluster(map.clusters[one]),
      hovered: (one) => this.hover(one),
    });
    this.colour = make("select", {}, ...Object.keys(COLOURINGS).map((name) => new Option(name)));
    this.colour.onchange = () => {
      this.remember({ colour: this.colour.value });
      this.paint();
    };
    const pictures = make("input", { type: "checkbox", checked: !query.has("dots") });
    this.plane.hasPictures = pictures.checked;
    pictures.onchange = () => {
      this.remember({ dots: !pictures.checked });
      this.plane.hasPictures = pictures.checked;
      this.plane.redraw();
    };
    this.again = button("", "", () => {
      this.wantsNew = true;
      this.load();
    }, { hidden: true });
    this.legend = make("div", { className: "legend" });
    this.tip = make("div", { className: "tip", ariaHidden: "true", hidden: true });
    this.list = make("div", { className: "legend" });
    this.clusters = make("details", {}, make("summary", { textContent: "Open a cluster" }), this.list);
    this.link = make("a", { hidden: true });
    this.element.append(
      make(
        "div", { className: "buttons" }, make("label", {}, "Colour by ", this.colour), make("label", {}, pictures, " Pictures"),
        button("Zoom in", "+", () => this.plane.zoom(2)), button("Zoom out", "-", () => this.plane.zoom(-2)), this.again,
      ),
      make("div", { className: "plane" }, this.plane.element, this.tip), this.legend, this.clusters, this.link,
    );
    if (map) this.paint();
  }

  get colouring() {
    const wanted = this.query.get("colour"), isPossible = Object.hasOwn(COLOURINGS, wanted) && (wanted !== "sample" || map?.samples.length > 1);
    return isPossible ? wanted : store.classes.length ? "class" : "cluster";
  }

  /** Only other images or another encoder lay the map out anew. It must not move under a lasso because more are ready. */
  async fetch() {
    if (!map || this.wantsNew) await this.layOut();
    const guesses = await store.get("guesses");
    if (guesses.order !== map.order || guesses.run !== map.run) await this.layOut();
    return guesses.order === map.order ? guesses : undefined;
  }

  async layOut() {
    this.wantsNew = false;
    map = await store.get("map");
    this.show(undefined); // the classes take longer
  }

  show(guesses) {
    this.guesses = guesses;
    if (map) this.paint();
  }

  paint() {
    const { colouring } = this, isReady = this.guesses || ["cluster", "sample"].includes(colouring);
    const colours = isReady ? COLOURINGS[colouring](this.guesses) : { names: ["not known yet"], list: [GREY], index: map.rows.map(() => 0) };
    this.plane.show(map, colours);
    const entries = (parts, open) => sizesOf(parts).flatMap((size, part) => (size ? button(
      make("span", {}, make("i", { style: `background: ${parts.list[part]}` }), `${parts.names[part]} `, make("small", {}, number(size))), "", () => open(part),
    ) : []));
    const named = colouring === "cluster" || !isReady ? [] : entries(colours, (part) => this.open(colours.names[part], membersOf(colours.index, part)));
    const rest = named.length > LISTED ? [make("details", {}, make("summary", {}, `${number(named.length - LISTED)} more`), ...named.slice(LISTED))] : [];
    this.legend.replaceChildren(...named.slice(0, LISTED), ...rest);
    this.list.replaceChildren(...entries(COLOURINGS.cluster(), (part) => this.openCluster(part)));
  }

  hover(one) {
    this.tip.hidden = one < 0;
    if (one < 0) return;
    const { names, index } = this.plane.colours, id = map.ids[one];
    this.tip.classList.toggle("right", this.plane.left(one) < this.plane.width / 2);
    redraw(this.tip, [id, names[index[one]]], () => [make("b", {}, names[index[one]]), make("small", {}, id)]);
    clearTimeout(this.resting); // no pictures for all that the pointer passes
    if (!this.tip.querySelector("img")) this.resting = setTimeout(() => this.tip.prepend(picture({ id, stamp: map.order })), 120);
  }

  openCluster(cluster) {
    this.open(`Cluster ${cluster + 1}`, membersOf(map.clusters, cluster));
  }

  /** Images without a label come first, cluster by cluster, and of each the most typical. */
  open(title, images) {
    if (!images.length) return;
    const { guesses } = this, { rows, clusters, typical } = map;
    const isLabelled = (one) => guesses?.labelled[rows[one]] ?? 0;
    images.sort((a, b) => isLabelled(a) - isLabelled(b) || clusters[a] - clusters[b] || typical[b] - typical[a]);
    const selection = selections.push({ title, ids: images.map((one) => map.ids[one]), back: String(this.query) });
    this.link.href = viewAddress("map", { selection });
    this.link.click(); // so the browser's Back returns to the map
  }

  draw() {
    const { ready, images } = store.state, count = map?.ids.length;
    const about = "Draw around images, or click a cluster, to label them. The wheel zooms, and Shift+drag moves.";
    write(this.about, map ? `${count < images ? `${number(count)} of ${number(images)} images. ` : ""}${about}` : "Laying out the images …");
    write(this.again, `Draw again with ${counted(ready, "image")}`);
    this.again.hidden = !(ready > count) || this.isLoading;
    this.colour.value = this.colouring;
    this.colour.querySelector("option:last-child").disabled = !(map?.samples.length > 1);
  }
}

class Selection extends Batch {
  isTickedAtFirst = true;

  constructor(query, selection) {
    super(query);
    this.selection = selection;
    this.heading.textContent = `${selection.title}: ${counted(selection.ids.length, "image")}`;
    this.tools.append(make("a", { href: viewAddress("map", selection.back), textContent: "Back to the map" }));
  }

  async find(start) {
    const { ids } = this.selection;
    return { total: ids.length, images: await store.post("selection", ids.slice(start, start + PAGE)) };
  }

  draw() {
    super.draw();
    write(this.about, this.open.length || this.isLoading ? "Untick those that do not belong, and give the others a class." : "Nothing is left to label here.");
  }
}

/** The tab's view: a selection, or the map if a reload has lost that. */
export function MapTab(query) {
  const selection = selections[query.get("selection") - 1];
  if (selection) return new Selection(query, selection);
  for (const key of ["selection", "start"]) query.delete(key);
  return new FolderMap(query);
}
