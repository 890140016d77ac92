// What the labels amount to: accuracy, classes, and the next step.
import { copier, make } from "../page.js";
import { button, counted, note, number, redraw, sentence } from "./elements.js";
import { moreLink } from "./more.js";
import { question } from "./shares.js";
import { address, store, viewAddress } from "./store.js";

const CONFUSIONS = 3; // that are listed
const OPEN = 5; // skipped files that are listed without a click
const row = (tag, ...cells) => make("tr", {}, ...cells.map((cell, i) => make(tag, { className: i ? "number" : "" }, cell)));
const cell = (estimate) => estimate?.cell ?? "?";
const table = (head, rows) => make("table", {}, make("thead", {}, row("th", ...head)), make("tbody", {}, ...rows.map((cells) => row("td", ...cells))));

/** `count` is the entry of each class that is listed: "labels" or "images". */
function classTable(classes, count) {
  const columns = ["share", "recall"].filter((column) => classes.some((one) => cell(one[column]) !== "?"));
  const rows = classes.map((one) => [
    make("span", {}, make("a", { href: viewAddress("review", { name: one.name }), textContent: one.name }), " ", moreLink(one.name)), number(one[count]),
    ...columns.map((column) => cell(one[column])),
  ]);
  const about = columns.includes("recall") ? [note("Recall is the share of a class that the classifier finds among new images.")] : [];
  return make("div", {}, make("div", { className: "tall", tabIndex: 0, hidden: !rows.length }, table(["class", count, ...columns], rows)), ...about);
}

function figuresOf({ headline, verdict, new_groups: newGroups, classes, confusions, labelled, images, notes, warnings }, file) {
  const mistakes = confusions.slice(0, CONFUSIONS).map((one) => `${one.label} taken for ${one.predicted} (${one.images})`);
  return [
    ...warnings.map((textContent) => make("p", { className: "wrong", textContent })),
    make("h2", { textContent: `Accuracy on new images${headline ? `: ${headline}` : ""}` }),
    make("p", { textContent: newGroups ? `${verdict} On new groups: ${newGroups.text}.` : verdict }),
    make("h2", { textContent: `${number(labelled)} of ${number(images)} labelled` }), classTable(classes, "labels"),
    ...(mistakes.length ? [note(`Usual mistakes: ${mistakes.join(", ")}.`)] : []),
    note(`Each label is saved at once in ${file}.`), ...notes.map(sentence),
  ];
}

function skippedFiles(files) {
  const count = files.reduce((sum, one) => sum + (one.count ?? 1), 0);
  const lines = files.map((one) => make("li", {}, `${one.count ? `${number(one.count)} × ` : ""}${one.path}: ${one.reason}`));
  const title = make("summary", { textContent: `${counted(count, "file")} left out` });
  return count ? [make("details", { className: "note", open: files.length <= OPEN }, title, make("ul", {}, ...lines))] : [];
}

function improvedOf({ says, runs }) {
  if (!runs.length) return [make("p", { textContent: says })];
  const rows = runs.map(({ accuracy, right }, at) => [at ? "after" : "before", accuracy ?? "?", right ?? "?"]);
  const missing = runs.some(({ accuracy }) => !accuracy) ? [note("To compare the two, an accuracy needs more random labels.")] : [];
  return [make("p", { textContent: says }), table(["encoder", "on new images", "random images right"], rows), ...missing];
}

function classifiedOf({ images, out, report, folders, labels, classes, notes, headline, verdict, this_table: audit }, isOutdated) {
  const name = out.split(/[\\/]/).pop();
  if (isOutdated) return [note(`The labels, the images or the encoder have changed since ${name} was written. Write it again.`)];
  let accuracy = headline ? ` On new images like these, the accuracy is ${headline}.` : ` ${verdict}`;
  if (audit?.audited || audit?.stage === "done") accuracy = ` This table is ${audit.text}.`;
  const textContent = `${number(images)} images are in ${out}, from ${number(labels)} labels.${accuracy}`;
  const download = make("a", { href: address("report"), target: "_self", download: "", textContent: "Download the report" });
  const others = [report && make("p", {}, `The report is ${report}. `, download), folders && make("p", {}, `The class folders are in ${folders}.`)];
  return [make("p", { textContent }), ...others.filter(Boolean), classTable(classes ?? [], "images"), ...notes.map(sentence)];
}

export class Summary {
  constructor() {
    for (const part of ["figures", "skipped"]) this[part] = make("div");
    for (const part of ["improved", "written"]) this[part] = make("div", { role: "status" });
    this.command = make("pre");
    this.plan = make("p");
    const close = () => { this.offer.hidden = true; };
    this.offer = make("div", { role: "status", hidden: true }, this.plan, make(
      "div", { className: "buttons" }, button("Start", "", () => store.change("improve", {}, close)), button("Not now", "", close),
    ));
    this.improve = button("Improve the encoder", "", () => { this.offer.hidden = false; });
    this.write = button("Write classes.csv", "", () => store.change("classify", question()), { className: "main" });
    this.others = [["Write a report", "report"], ["Copy into class folders", "folders"]]
      .map(([words, also]) => button(words, "", () => store.change("classify", question(), undefined, { also })));
    const copy = copier("Copy the command", () => store.summary.command);
    this.element = make(
      "div", { hidden: true }, this.figures, this.skipped, make("h2", { textContent: "Classify all images" }),
      make("div", { className: "buttons" }, this.write, ...this.others, this.improve), this.offer, this.improved, this.written,
      make("details", {}, make("summary", { textContent: "As a command" }), this.command, copy),
    );
  }

  draw() {
    if (!store.summary) return;
    const { recent, disputed, skipped, command, improvement, out, ...figures } = store.summary;
    const { file, classifying, classified, outdated, improving, improved } = store.state;
    this.element.hidden = false;
    redraw(this.figures, [figures, file], () => figuresOf(figures, file));
    redraw(this.skipped, skipped, () => skippedFiles(skipped));
    // lines break between words, not after a flag's dashes
    redraw(this.command, command, () => command.split(/(?<= )/).map((textContent) => make("span", { textContent })));
    redraw(this.write, out, () => [`Write ${out}`]);
    redraw(this.plan, improvement, () => [improvement ?? ""]);
    redraw(this.improved, [improving, improved], () => (improving ? [
      note("The encoder is improved in the background. You can go on labelling."), button("Cancel", "", () => store.change("cancel")),
    ] : improved ? improvedOf(improved) : []));
    redraw(this.written, [classifying, classified, outdated], () => (classifying
      ? [note("The table is written in the background. Keep stopgrad running.")]
      : classified ? classifiedOf(classified, outdated) : []));
    for (const one of [this.write, ...this.others]) one.disabled = store.classes.length < 2;
    this.improve.disabled = this.write.disabled || improving;
    this.improve.hidden = !improvement;
  }
}
