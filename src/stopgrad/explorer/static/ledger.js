// The claims of the papers: a list that can be narrowed, and one claim as its page has it.
import { fill } from "./markup.js";
import { ask, copier, make, plotly, ROOT } from "./page.js";

const FILTERS = ["paper", "verdict"];

// What a filter can match. A claim has a verdict for each scale.
const values = (claim, key) => (key === "verdict" ? claim.verdicts : [claim]).map((one) => one[key]);

export class Ledger {
  static filters = ""; // the query of the list that was shown last

  constructor(root) {
    this.root = root;
  }

  async enter(name, query) {
    return name ? this.one(name) : this.every(query);
  }

  async every(query) {
    document.title = "Ledger – stopgrad explorer";
    this.claims = await ask(`${ROOT}api/ledger`);
    const heading = make("section", {}, make("h1", { textContent: "The ledger of claims" }), make("p", {
      textContent: "What the papers claim, theorem by theorem and figure by figure, and whether it holds in our experiments.",
    }));
    this.selects = FILTERS.map((key) => this.filter(key, query.get(key)));
    this.rows = make("tbody");
    const head = ["claim", "", "verdict", "what decided", "seeds"].map((textContent) => make("th", { textContent, scope: "col" }));
    this.count = make("p", { className: "note", role: "status" });
    this.root.replaceChildren(heading, make("section", {},
      make("div", { className: "filters" }, ...this.selects.map((one) => one.label)), this.count,
      make("div", { className: "scroll", tabIndex: 0, role: "region", ariaLabel: "Claims" },
        make("table", { className: "claims" }, make("thead", {}, make("tr", {}, ...head)), this.rows))));
    this.list();
  }

  filter(key, given) {
    const words = ["", ...new Set(this.claims.flatMap((claim) => values(claim, key)))];
    const select = make("select", {}, ...words.map((value) => make("option", { value, textContent: value || "all" })));
    select.value = words.includes(given) ? given : "";
    select.addEventListener("change", () => this.list());
    return { key, select, label: make("label", { className: "choice" }, key, select) };
  }

  list() {
    const chosen = this.selects.filter((one) => one.select.value);
    const query = new URLSearchParams(chosen.map((one) => [one.key, one.select.value])).toString();
    Ledger.filters = query ? `?${query}` : "";
    history.replaceState(null, "", `${ROOT}ledger${Ledger.filters}`);
    const shown = this.claims.filter((claim) => chosen.every((one) => values(claim, one.key).includes(one.select.value)));
    const shipped = shown.filter((claim) => claim.shipped).length;
    const origin = shipped ? `. ${shipped === shown.length ? "All" : `${shipped} of them`} with the results that come with the package.` : "";
    this.count.textContent = `${shown.length} of ${this.claims.length} claims${origin}`;
    this.rows.replaceChildren(...shown.map((claim) => make("tr", {},
      make("td", {}, make("a", { href: `${ROOT}ledger/${claim.id}`, textContent: claim.id })),
      make("td", { textContent: claim.title }),
      make("td", {}, ...claim.verdicts.map((one) => make("div", {},
        make("span", { className: `badge ${one.tone}`, textContent: one.verdict }), ` ${one.where}`))),
      make("td", { textContent: `${claim.verdicts[0].where}: ${claim.why}` }),
      make("td", { className: "number", textContent: claim.seeds }))));
  }

  async one(name) {
    document.title = `${name} – stopgrad explorer`;
    const claim = await ask(`${ROOT}api/ledger/${encodeURIComponent(name)}`);
    const body = make("div", { className: "markup" });
    const back = make("p", {}, make("a", { href: `${ROOT}ledger${Ledger.filters}`, textContent: "All claims" }));
    const buttons = make("div", { className: "buttons" }, copier("Copy link", () => location.href),
      copier("Copy as command", () => claim.command));
    this.root.replaceChildren(back, body, make("pre", { tabIndex: 0, textContent: claim.command }), buttons);
    await plotly;
    await fill(body, claim.html);
  }
}
