// The part "Label": its tabs, its keys, and the summary beside them.
import { make, ROOT } from "../page.js";
import { Grid } from "./grid.js";
import { Labels } from "./labels.js";
import { Progress } from "./progress.js";
import { Review } from "./review.js";
import { Duplicates, Search } from "./similar.js";
import { Single } from "./single.js";
import { Summary } from "./summary.js";

const TABS = [
  ["", "One by one", Single],
  ["grid", "Many at once", Grid],
  ["review", "Review", Review],
  ["search", "Search", Search],
  ["duplicates", "Duplicates", Duplicates],
];
const labels = new Labels(); // outlives a tab, so that undo does

export class Label {
  constructor(root) {
    this.root = root;
    this.left = new AbortController();
  }

  async enter(item, query) {
    const [here, title, Tab] = TABS.find(([path]) => path === item) ?? TABS[0];
    document.title = `${title} · stopgrad`;
    await labels.refresh();
    const { signal } = this.left;
    if (signal.aborted) return;
    const links = TABS.map(([path, textContent]) => make("a", {
      href: path ? `${ROOT}label/${path}` : `${ROOT}label`, textContent, ...(path === here && { "aria-current": "page" }),
    }));
    this.fault = make("p", { className: "wrong", role: "alert" });
    const work = make("section"), act = (action) => this.act(action);
    const tab = new Tab(work, labels, act), summary = new Summary(labels, act, () => tab.load());
    const progress = new Progress(labels, act, (now, before) => {
      summary.drawWork(now);
      if (now.version === before?.version) return;
      labels.refreshSoon().then(() => tab.grown?.());
    });
    summary.element.prepend(progress.element);
    this.root.append(
      make("nav", { className: "tabs", "aria-label": "Tasks" }, ...links), this.fault,
      make("div", { className: "labelling" }, work, summary.element),
    );
    labels.addEventListener("change", () => { summary.draw(); tab.drawClasses?.(); }, { signal });
    labels.addEventListener("fault", ({ detail }) => { this.fault.textContent = detail; }, { signal });
    addEventListener("focus", () => labels.refreshSoon(), { signal });
    addEventListener("keydown", (event) => this.pressed(event, tab), { signal });
    summary.draw();
    await act(() => tab.load(query));
    progress.follow(signal);
  }

  /** Does one thing at a time: a key that comes too early must not label an image that nobody has seen. */
  async act(action) {
    if (this.root.ariaBusy === "true") return;
    this.root.ariaBusy = "true";
    this.fault.textContent = "";
    try {
      await action();
    } catch (error) {
      this.fault.textContent = error.message;
    }
    this.root.ariaBusy = "false";
  }

  pressed(event, tab) {
    const { key, target } = event;
    if (event.repeat || event.ctrlKey || event.metaKey || event.altKey) return;
    if (document.querySelector("dialog[open]") || target.matches("input[type=text], select")) return;
    if (key === "Enter" && target.matches("button, a, summary")) return;
    const action = tab.keys?.()[key.toLowerCase()];
    if (!action) return;
    event.preventDefault();
    this.act(action);
  }

  leave() {
    this.left.abort();
    document.querySelector("dialog")?.close();
  }
}
