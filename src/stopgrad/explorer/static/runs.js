// The given runs: a list and a comparison, and one run's report, which follows it while it trains.
import { fill } from "./markup.js";
import { ask, make, Picture, plotly, ROOT } from "./page.js";

const PAUSE = 1500; // ms between two redrawings of a live run
const LOOK = 3000; // ms between two looks for new runs
const TICKED = 6; // runs that are compared at first
const wait = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

export class Runs {
  static chosen = ""; // the query of the list that was shown last

  constructor(root) {
    this.root = root;
  }

  async enter(name, query) {
    return name ? this.one(name) : this.every(query);
  }

  leave() {
    this.left = true;
    this.stream?.close();
  }

  async every(query) {
    document.title = "Runs – stopgrad explorer";
    const { runs, measures } = await ask(`${ROOT}api/runs`);
    this.ticked = query.has("run") || query.has("measure") ? new Set(query.getAll("run")) : null; // null: the first few
    this.measure = make("select", {}, ...Object.entries(measures).map(([value, textContent]) => make("option", { value, textContent })));
    const usual = runs.some((run) => run.knn != null) || !runs.length ? "knn" : "effective_rank";
    this.measure.value = query.get("measure") in measures ? query.get("measure") : usual;
    this.measure.addEventListener("change", () => this.choose());
    this.log = make("input", { type: "checkbox", checked: query.has("log"), onchange: () => this.choose() });
    Runs.chosen = location.search;
    this.listed = make("div");
    this.picture = new Picture();
    this.undrawn = make("p", { className: "note", role: "status" });
    this.root.replaceChildren(
      make("section", {}, make("h1", { textContent: "Runs" }), this.listed),
      make("section", {}, make("h2", { textContent: "Compared" }),
        make("label", { className: "choice narrow" }, "measure", this.measure),
        make("label", {}, this.log, " logarithmic axis"), this.picture.element, this.undrawn));
    await this.list(runs);
    this.watch();
  }

  /** Shows runs that start later, and the progress of those that train. A failed request is made again. */
  async watch() {
    for (await wait(LOOK); !this.left; await wait(LOOK)) {
      const found = await ask(`${ROOT}api/runs`).catch(() => null);
      if (found && !this.left && (this.failed || JSON.stringify(found.runs) !== this.shown)) await this.list(found.runs);
    }
  }

  async list(runs) {
    this.shown = JSON.stringify(runs);
    const focused = document.activeElement?.ariaLabel, place = this.listed.firstChild?.scrollTop;
    this.boxes = runs.map((run, i) => make("input", {
      type: "checkbox", value: run.name, ariaLabel: `compare ${run.name}`, disabled: "problem" in run,
      checked: !("problem" in run) && (this.ticked?.has(run.name) ?? i < TICKED), onchange: () => this.choose(),
    }));
    const note = runs.length ? "A run's start is its untrained encoder, or its pretrained network, measured on the same images."
      : "There is no run yet. Runs appear here as soon as they start.";
    this.listed.replaceChildren(...(runs.length ? [this.table(runs)] : []), make("p", { className: "note", textContent: note }));
    this.listed.firstChild.scrollTop = place ?? 0;
    this.boxes.find((box) => box.ariaLabel === focused)?.focus({ preventScroll: true });
    await this.compare();
  }

  table(runs) {
    const head = ["", "run", "verdict", "accuracy (kNN)", "kNN of its start", "epoch", "method", "data"];
    const percent = (value) => (value == null ? "–" : `${(100 * value).toFixed(1)} %`);
    const lines = runs.map((run, i) => {
      const link = make("a", { href: `${ROOT}runs/${encodeURIComponent(run.name)}`, textContent: run.name });
      const cells = "problem" in run ? [make("td", { colSpan: 6, className: "wrong", textContent: run.problem })] : [
        make("span", { className: `badge ${run.tone}`, textContent: run.verdict }), percent(run.knn), percent(run.untrained),
        run.epoch ?? "–", run.method ?? "–", run.data ?? "–",
      ].map((value) => make("td", {}, value));
      return make("tr", {}, make("td", {}, this.boxes[i]), make("td", {}, link), ...cells);
    });
    return make("div", { className: "scroll tall", tabIndex: 0, role: "region", ariaLabel: "Runs" }, make("table", { className: "runs" },
      make("thead", {}, make("tr", {}, ...head.map((textContent) => make("th", { textContent, scope: "col" })))),
      make("tbody", {}, ...lines)));
  }

  get chosen() {
    return this.boxes.filter((box) => box.checked).map((box) => box.value);
  }

  get query() {
    return new URLSearchParams([...this.chosen.map((name) => ["run", name]), ["measure", this.measure.value]]);
  }

  choose() {
    this.ticked = new Set(this.chosen);
    Runs.chosen = `?${this.query}${this.log.checked ? "&log" : ""}`;
    history.replaceState(null, "", `${ROOT}runs${Runs.chosen}`);
    this.compare();
  }

  /** Draws the ticked runs, and names those that have nothing to draw. */
  async compare() {
    const { chosen } = this, query = String(this.query);
    let content = null, words = this.boxes.length ? "Tick the runs to compare." : "";
    this.failed = false;
    try {
      if (chosen.length) content = await ask(`${ROOT}api/compare?${query}`);
    } catch (error) {
      words = error.message;
      this.failed = true;
    }
    if (this.left || query !== String(this.query)) return; // a later choice is under way
    if (content) {
      if (this.log.checked) content.layout.yaxis = { ...content.layout.yaxis, type: "log", range: undefined };
      const drawn = new Set(content.data.map((trace) => trace.meta));
      const without = chosen.filter((name) => !drawn.has(name));
      words = without.length ? `This measure has no curve for: ${without.join(", ")}.` : "";
    }
    this.undrawn.textContent = words;
    this.picture.element.hidden = !content?.data.length;
    if (content?.data.length) await this.picture.draw(content);
  }

  async one(name) {
    document.title = `${name} – stopgrad explorer`;
    const header = make("div");
    const body = make("div", { className: "markup" });
    const live = make("p", { className: "note", role: "status" });
    this.root.replaceChildren(make("p", {}, make("a", { href: `${ROOT}runs${Runs.chosen}`, textContent: "All runs" })),
      make("section", { className: "markup" }, header), live, body);
    const address = `${ROOT}api/runs/${encodeURIComponent(name)}`;
    const late = {}; // part -> its HTML, which stays until there is a newer one
    let wanted = true, busy = false, version = 0;
    const refresh = async () => {
      if (busy) return;
      busy = true;
      while (wanted && !this.left) {
        wanted = false;
        version += 1;
        try {
          const [report] = await Promise.all([ask(address), plotly]);
          await fill(header, report.header);
          await fill(body, withParts(report.sections.join(""), late));
          live.textContent = `As of ${new Date().toLocaleTimeString()}${report.ended ? "; the run has ended." : "; the page follows the run."}`;
          for (const { dataset } of body.querySelectorAll(".late")) follow(dataset.part);
        } catch (error) {
          wanted = error.status !== 404;
          live.textContent = `${error.message}${wanted ? " (trying again)" : ""}`;
        }
        await wait(PAUSE);
      }
      busy = false;
    };
    const following = new Set();
    /** Puts a late part in its place, again and again until it is that of the last version of the page. */
    const follow = async (part) => {
      if (following.has(part)) return;
      following.add(part);
      for (let asked = 0; asked !== version && !this.left;) {
        asked = version;
        late[part] = await ask(`${address}/${part}`).catch((error) => `<p class="note">${escaped(error.message)}</p>`);
        await fill(body.querySelector(`[data-part=${part}]`), late[part]);
      }
      following.delete(part);
    };
    this.stream = new EventSource(`${address}/events`);
    this.stream.onmessage = () => { wanted = true; refresh(); };
    await refresh();
  }
}

/** The HTML with what is known of its late parts in their places. */
function withParts(html, late) {
  const page = make("template");
  page.innerHTML = html;
  for (const place of page.content.querySelectorAll(".late")) place.innerHTML = late[place.dataset.part] ?? place.innerHTML;
  return page.innerHTML;
}

function escaped(text) {
  return make("p", { textContent: text }).innerHTML;
}
