// What the labels amount to: accuracy, classes, and the next step.
import { copier, make, say } from "../page.js";
import { button } from "./images.js";

const percent = (value) => Math.round(100 * value);
const range = ({ low, high }) => `${percent(low)} to ${percent(high)} %`;
const row = (tag, ...cells) => make("tr", {}, ...cells.map((textContent, i) => make(tag, { textContent, className: i ? "number" : "" })));
const note = (textContent) => make("p", { className: "note", textContent });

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
    const words = "Improve the encoder", title = "Solves the encoder's head again with your labels, as a new run.";
    this.refit = button(words, "", async () => {
      const before = labels.state.run;
      this.refit.textContent = "Solving …";
      await post("refit");
      this.refit.textContent = words;
      if (labels.state.run !== before) say(`Now using ${labels.state.run}. ${before} is unchanged.`);
    }, { title });
    this.element = make(
      "section", { className: "summary", ariaLabel: "Summary" }, this.lost, this.figures,
      make("h2", { textContent: "Classify all images" }), this.command,
      make("div", { className: "buttons" }, copier("Copy the command", () => labels.state.command), this.refit),
    );
  }

  draw() {
    const { accuracy, verdict, classes, labelled, images, file, notes, lost, command, adapted } = this.labels.state;
    this.lost.hidden = !lost;
    this.missing.textContent = `Labels that you gave here were removed or changed in ${file}: ${lost}.`;
    if (this.command.textContent !== command) { // lines break between words, not after a flag's dashes
      this.command.replaceChildren(...command.split(/(?<= )/).map((textContent) => make("span", { textContent })));
    }
    this.refit.hidden = !adapted;
    this.refit.disabled = classes.length < 2;
    const rows = classes.map(({ name, labels, share }) => row("td", name, labels, share ? range(share) : "?"));
    const table = make("table", {}, make("thead", {}, row("th", "class", "labels", "share")), make("tbody", {}, ...rows));
    this.figures.replaceChildren(
      make("h2", { textContent: accuracy ? `Accuracy: ${percent(accuracy.value)} %` : "Accuracy" }), make("p", { textContent: verdict }),
      make("h2", { textContent: `${labelled.toLocaleString("en")} of ${images.toLocaleString("en")} labelled` }),
      make("div", { className: "tall", tabIndex: 0, hidden: !rows.length }, table),
      note(`Each label is saved at once in ${file}.`), ...notes.map(note),
    );
  }
}
