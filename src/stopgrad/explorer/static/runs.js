// The given runs: a list and a comparison, and one run's report, which follows it while it trains.
import { fill } from "./markup.js";
import { ask, make, Picture, plotly, ROOT } from "./page.js";

const PAUSE = 1500; // ms between two redrawings of a live run

export class Runs {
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
    const heading = make("section", {}, make("h1", { textContent: "Runs" }));
    this.root.replaceChildren(heading);
    if (!runs.length) {
      heading.append(make("p", { textContent: "No run was given: stopgrad explore RUN [RUN ...]" }));
      return;
    }
    const asked = query.getAll("run");
    this.boxes = runs.map((run, i) => make("input", {
      type: "checkbox", value: run.name, ariaLabel: `compare ${run.name}`, disabled: "problem" in run,
      checked: !("problem" in run) && (asked.length ? asked.includes(run.name) : i < 6),
    }));
    this.measure = make("select", {}, ...Object.entries(measures).map(([value, textContent]) => make("option", { value, textContent })));
    this.measure.value = query.get("measure") in measures ? query.get("measure") : Object.keys(measures)[0];
    heading.append(this.table(runs), make("p", {
      className: "note",
      textContent: "A run's start is its untrained encoder, or its pretrained network, measured on the same images.",
    }));
    this.picture = new Picture();
    this.root.append(make("section", {}, make("h2", { textContent: "Compared" }),
      make("label", { className: "choice narrow" }, "measure", this.measure), this.picture.element));
    for (const one of [...this.boxes, this.measure]) one.addEventListener("change", () => this.compare());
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

  async compare() {
    const query = new URLSearchParams([
      ...this.boxes.filter((box) => box.checked).map((box) => ["run", box.value]), ["measure", this.measure.value],
    ]);
    history.replaceState(null, "", `${ROOT}runs?${query}`);
    if (!query.has("run")) return;
    await this.picture.draw(await ask(`${ROOT}api/compare?${query}`));
  }

  async one(name) {
    document.title = `${name} – stopgrad explorer`;
    const header = make("div");
    const body = make("div", { className: "markup" });
    const live = make("p", { className: "note", role: "status" });
    this.root.replaceChildren(make("p", {}, make("a", { href: `${ROOT}runs`, textContent: "All runs" })),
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
        const [report] = await Promise.all([ask(address), plotly]);
        await fill(header, report.header);
        await fill(body, withParts(report.sections.join(""), late));
        live.textContent = `As of ${new Date().toLocaleTimeString()}${report.ended ? "; the run has ended." : "; the page follows the run."}`;
        for (const { dataset } of body.querySelectorAll(".late")) follow(dataset.part);
        await new Promise((resolve) => { setTimeout(resolve, PAUSE); });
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
