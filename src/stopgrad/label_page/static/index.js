// The part "Label": its views, the history that they share, and the summary beside them.
import { make, ROOT } from "../page.js";
import { Check } from "./check.js";
import { button } from "./elements.js";
import { Grid } from "./grid.js";
import { listenToKeys } from "./keys.js";
import { MapTab } from "./map.js";
import { More } from "./more.js";
import { Poor } from "./poor.js";
import { Progress } from "./progress.js";
import { Questions } from "./questions.js";
import { Review } from "./review.js";
import { Duplicates, Search } from "./similar.js";
import { Shares } from "./shares.js";
import { Single } from "./single.js";
import { Statement } from "./statement.js";
import { store } from "./store.js";
import { Summary } from "./summary.js";

const VIEWS = [
  ["", "One by one", Single],
  ["grid", "Many at once", Grid],
  ["check", "Check", Check],
  ["shares", "Shares", Shares],
  ["review", "Review", Review],
  ["map", "Map", MapTab],
  ["search", "Search", Search],
  ["more", "Find more", More],
  ["poor", "Blank and blurred", Poor],
  ["duplicates", "Duplicates", Duplicates],
];

function write(element, text) {
  if (element.textContent !== text) element.textContent = text; // or a screen reader would repeat it
}

/** The buttons for undo and redo, and the line that says what has happened last. */
class History {
  constructor() {
    this.words = make("span");
    this.undo = button(this.words, "Control+Z", () => store.travel("undo"));
    this.redo = button("Redo", "Control+Y", () => store.travel("redo"));
    this.said = make("p", { className: "note", role: "status" });
    this.element = make("div", { className: "history" }, this.said, this.undo, this.redo);
  }

  draw() {
    const { undo, redo } = store.state;
    write(this.words, undo ? `Undo ${undo.words}` : "Undo");
    write(this.said, store.said);
    this.undo.title = this.words.textContent;
    this.redo.title = redo ? `Redo ${redo.words}` : "";
    this.undo.disabled = !undo;
    this.redo.disabled = !redo;
  }
}

export class Label {
  constructor(root) {
    this.root = root;
    this.left = new AbortController();
  }

  async enter(item, query) {
    const [here, title, Shown] = VIEWS.find(([path]) => path === item) ?? VIEWS[0];
    const { root, left: { signal } } = this;
    document.title = `${title} · stopgrad`;
    await store.settled(); // or the view could show images that are just being labelled
    await store.look();
    if (signal.aborted) return;
    store.error = "";
    const links = VIEWS.map(([path, textContent]) => make("a", {
      href: path ? `${ROOT}label/${path}` : `${ROOT}label`, textContent, ...(path === here && { "aria-current": "page" }),
    }));
    const view = new Shown(query), past = new History(), beside = [new Questions(), new Statement(Shown === Check), new Progress(), new Summary()];
    const fault = make("p", { className: "wrong", role: "alert" });
    root.className = "label";
    root.append(
      make("nav", { className: "tabs", "aria-label": "Tasks" }, ...links), fault,
      make(
        "div", { className: "labelling" }, make("div", {}, past.element, view.element),
        make("section", { className: "summary", ariaLabel: "Summary" }, ...beside.map(({ element }) => element)),
      ),
    );
    store.addEventListener("change", () => {
      write(fault, store.silence || store.state.fault || store.error);
      for (const part of [view, past, ...beside]) part.draw();
      root.ariaBusy = view.isBusy;
    }, { signal });
    store.addEventListener("outside", ({ detail }) => view.changedOutside(detail), { signal });
    store.addEventListener("travel", ({ detail }) => view.travelled(detail), { signal });
    signal.addEventListener("abort", () => view.leave());
    addEventListener("focus", () => store.look(), { signal });
    listenToKeys(root, signal);
    view.load();
    store.follow(signal);
  }

  leave() {
    this.left.abort();
    document.querySelector("dialog")?.close();
  }
}
