// What the labels amount to: accuracy, classes, and the next step.
import { copier, make } from "../page.js";
import { button } from "./images.js";
import { number, reviewAddress } from "./labels.js";

const CONFUSIONS = 3; // that are listed
const row = (tag, ...cells) => make("tr", {}, ...cells.map((cell, i) => make(tag, { className: i ? "number" : "" }, cell)));
const note = (textContent) => make("p", { className: "note", textContent });

/** `count` is the entry of each class that is listed: "labels" or "images". */
function classTable(classes, count) {
  const columns = ["share", "recall"].filter((column) => classes.some((one) => one[column]));
  const rows = classes.map((one) => row(
    "td", make("a", { href: reviewAddress({ name: one.name }), textContent: one.name }), number(one[count]),
    ...columns.map((column) => one[column]?.text ?? "?"),
  ));
  const table = make("table", {}, make("thead", {}, row("th", "class", count, ...columns)), make("tbody", {}, ...rows));
  return make("div", { className: "tall", tabIndex: 0, hidden: !rows.length }, table);
}

function figuresOf({ headline, verdict, new_groups: newGroups, classes, confusions, labelled, images, file, notes, warnings }) {
  const mistakes = confusions.slice(0, CONFUSIONS).map((one) => `${one.label} taken for ${one.predicted} (${one.images})`);
  return [
    ...warnings.map((textContent) => make("p", { className: "wrong", textContent })),
    make("h2", { textContent: headline ? `Accuracy: ${headline}` : "Accuracy" }),
    make("p", { textContent: newGroups ? `${verdict} On new groups: ${newGroups.text}.` : verdict }),
    make("h2", { textContent: `${number(labelled)} of ${number(images)} labelled` }), classTable(classes, "labels"),
    ...(mistakes.length ? [note(`Usual mistakes: ${mistakes.join(", ")}.`)] : []),
    note(`Each label is saved at once in ${file}.`), ...notes.map(note),
  ];
}

export class Summary {
  constructor(labels, act, reload) {
    this.labels = labels;
    const post = (path, query) => act(async () => {
      await labels.post(path, {}, query);
      await labels.refresh();
      await reload();
    });
    this.figures = make("div");
    this.command = make("pre");
    this.missing = make("p", { className: "wrong" });
    this.lost = make("div", { role: "alert" }, this.missing, make(
      "div", { className: "buttons" },
      button("Restore them", "", () => post("lost", { restore: true })), button("Keep my edits", "", () => post("lost", { restore: false })),
    ));
    this.improve = button("Improve the encoder", "", () => { this.offer.hidden = false; });
    this.plan = make("p");
    const start = button("Start", "", () => act(async () => {
      await labels.post("improve");
      this.offer.hidden = true;
      this.drawWork({ improving: true });
    }));
    this.offer = make("div", { role: "status", hidden: true }, this.plan, make(
      "div", { className: "buttons" }, start, button("Not now", "", () => { this.offer.hidden = true; }),
    ));
    this.write = button("Write classes.csv", "", () => act(async () => {
      await labels.post("classify");
      this.drawWork({ classifying: true });
    }), { className: "main" });
    this.written = make("div", { role: "status" });
    const copy = copier("Copy the command", () => labels.state.command);
    this.element = make(
      "section", { className: "summary", ariaLabel: "Summary" }, this.lost, this.figures,
      make("h2", { textContent: "Classify all images" }), make("div", { className: "buttons" }, this.write, this.improve),
      this.offer, this.written, make("details", {}, make("summary", { textContent: "As a command" }), this.command, copy),
    );
  }

  drawWork({ classifying, classified, improving, improved }) {
    const content = JSON.stringify([classifying, classified, improving, improved]);
    if (content === this.drawnWork) return;
    this.drawnWork = content;
    this.written.replaceChildren();
    if (improving) this.written.append(note("The encoder is improved in the background. You can go on labelling."));
    if (improved) this.written.append(make("p", { textContent: improved }));
    if (classifying) this.written.append(note("The table is written in the background. Keep stopgrad running."));
    if (!classified) return;
    const { images, out, labels, classes, notes, headline, verdict } = classified;
    const accuracy = headline ? ` Its accuracy is ${headline}.` : ` ${verdict}`;
    const textContent = `${number(images)} images are in ${out}, from ${number(labels)} labels.${accuracy}`;
    this.written.append(make("p", { textContent }), classTable(classes ?? [], "images"), ...notes.map(note));
  }

  draw() {
    const { classes, file, lost, command, improvement, out } = this.labels.state, content = JSON.stringify(this.labels.state);
    if (content === this.drawn) return; // new links would lose the focus, or a click
    this.drawn = content;
    this.lost.hidden = !lost;
    this.missing.textContent = `Labels that you gave here were removed or changed in ${file}: ${lost}.`;
    if (this.command.textContent !== command) { // lines break between words, not after a flag's dashes
      this.command.replaceChildren(...command.split(/(?<= )/).map((textContent) => make("span", { textContent })));
    }
    this.write.textContent = `Write ${out}`;
    this.plan.textContent = improvement;
    this.improve.hidden = !improvement;
    this.improve.disabled = this.write.disabled = classes.length < 2;
    this.figures.replaceChildren(...figuresOf(this.labels.state));
  }
}
