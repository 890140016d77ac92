// The share of each class in each sample, with its interval.
import { make, ROOT } from "../page.js";
import { number, redraw } from "./elements.js";
import { store } from "./store.js";
import { View } from "./view.js";

const ROWS = 200; // of more samples, those with the widest intervals are shown
const WAYS = { all: "whole folder" };

/** What a sample is, as it was last chosen in this tab. The random draws follow it. */
export const question = () => ({ by: store.kept("shares")?.by ?? null });

const widest = ({ classes }) => Math.max(0, ...Object.values(classes).map(({ low, high }) => high - low));

function cell(figures, text) {
  if (!figures) return make("td");
  const [value, ends] = text.split(/(?=\()/), bar = make("span", { className: "interval" });
  for (const [name, end] of Object.entries(figures)) bar.style.setProperty(`--${name}`, `${100 * end}%`);
  return make("td", {}, value, make("span", { className: "note", textContent: ends ?? "" }), bar);
}

function tableOf({ by, samples, texts }) {
  const all = texts.map(([name, shown]) => [name, { ...samples[name], shown }]);
  const classes = store.classes.filter((name) => all.some(([, one]) => Object.hasOwn(one.classes, name)));
  if (all.length > ROWS) all.sort(([, a], [, b]) => widest(b) - widest(a));
  const head = [WAYS[by] ?? by, "images", "labels", ...classes].map((textContent) => make("th", { textContent }));
  const rows = all.slice(0, ROWS).map(([name, one]) => make(
    "tr", {}, make("th", { scope: "row", textContent: name || (by === "all" ? "all" : "(none)") }),
    ...[one.images, one.labels].map((count) => make("td", { textContent: number(count) })), ...classes.map((own) => cell(Object.hasOwn(one.classes, own) && one.classes[own], one.shown[own])),
  ));
  const more = all.length > ROWS ? [make("caption", { textContent: `The ${ROWS} least certain of ${number(all.length)} samples` })] : [];
  return make("table", {}, ...more, make("thead", {}, make("tr", {}, ...head)), make("tbody", {}, ...rows));
}

export class Shares extends View {
  constructor(query) {
    super(query);
    this.heading.textContent = "Shares of the classes";
    this.by = make("select", { onchange: () => this.choose() });
    this.counted = make("span", { className: "buttons", onchange: () => this.leaveOut() });
    this.table = make("div", { className: "wide shares", tabIndex: 0 });
    const narrow = make("a", { href: `${ROOT}label?directed=true`, textContent: "Label random images of the least certain samples" });
    this.choices = make(
      "div", {}, make("div", { className: "buttons" }, make("label", {}, "For each ", this.by), narrow), this.counted,
    );
    this.element.append(this.choices, this.table);
  }

  leaveOut() {
    const without = [...this.counted.querySelectorAll("input:not(:checked)")].map(({ value }) => value);
    store.change("leave_out", { without }, () => this.load());
  }

  choose() {
    store.keep("shares", { by: this.by.value || null });
    store.error = "";
    this.load();
  }

  fetch() {
    return store.post("shares", question());
  }

  show(found) {
    this.shown = found;
    if (found?.ways) redraw(this.by, found.ways, () => found.ways.map((way) => new Option(WAYS[way] ?? way, way)));
    if (found?.by) this.by.value = found.by;
    redraw(this.table, [found?.by, found?.samples ?? null], () => (found?.samples ? [tableOf(found)] : []));
  }

  draw() {
    const { without = [] } = store.state;
    let about = "Each share has a 95 % interval, which includes the classifier's errors. ? marks one that is too uncertain to tell.";
    if (!this.shown?.is_current) about = store.state.complete ? "The shares are being estimated …" : "They are estimated once all images have a vector.";
    if (store.classes.length < 2) about = "First label images of two classes.";
    redraw(this.about, about, () => [about]);
    this.choices.hidden = store.classes.length < 2;
    redraw(this.counted, store.classes, () => ["Among", ...store.classes.map((name) => make(
      "label", {}, make("input", { type: "checkbox", value: name }), ` ${name}`,
    ))]);
    if (!store.isChanging) for (const box of this.counted.querySelectorAll("input")) box.checked = !without.includes(box.value);
  }
}
