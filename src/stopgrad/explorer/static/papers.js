// The guided page of a paper: its text, with live pictures, trained networks and verdicts in their places.
import { control } from "./controls.js";
import { Dynamics } from "./dynamics.js";
import { item } from "./ledger.js";
import { ask, make, Picture, ROOT } from "./page.js";

export class Papers {
  constructor(root) {
    this.root = root;
    this.live = [];
  }

  async enter(name) {
    const paper = await ask(`${ROOT}api/papers/${encodeURIComponent(name || "tian2021")}`);
    const article = make("article", { className: "guide", innerHTML: paper.html });
    document.title = `${article.querySelector("h1").textContent} – stopgrad explorer`;
    const links = Object.entries(paper.papers).map(([key, textContent]) => make("a", {
      href: `${ROOT}papers/${key}`, textContent, ariaCurrent: key === paper.name ? "page" : null,
    }));
    this.root.replaceChildren(make("nav", { className: "tabs", ariaLabel: "Papers" }, ...links), article);
    await Promise.all([...article.querySelectorAll("[data-part]")].map((place) => {
      const part = JSON.parse(place.dataset.part);
      return this[`${part.kind}In`](place, part);
    }));
  }

  leave() {
    for (const one of this.live) one.leave();
  }

  liveIn(place, part) {
    this.live.push(new Live(place));
    return this.live.at(-1).enter(part);
  }

  async trainedIn(place, { name }) {
    const [content, claim] = await Promise.all([ask(`${ROOT}api/ledger/${name}/picture`), claimOf(name)]);
    const picture = new Picture();
    picture.element.append(make("a", { href: `${ROOT}ledger/${name}`, textContent: `The claim ${name} (${claim.where})` }));
    place.replaceChildren(make("div", { className: "pictures" }, picture.element));
    await picture.draw(content);
  }

  async verdictsIn(place, { name }) {
    const claims = (await every()).filter((claim) => claim.id.startsWith(`${name}-`));
    const groups = VERDICTS.map((verdict) => [verdict, claims.filter((claim) => claim.verdict === verdict)]);
    place.replaceChildren(
      make("p", { textContent: `We tested ${claims.length} claims of this paper. Each verdict is that of the largest scale that has `
        + "decided it. Our networks are small, so “does not hold here” does not refute the paper." }),
      ...groups.filter(([, own]) => own.length).map(([verdict, own]) => make("details", {
        open: opened.get(name + verdict) ?? verdict === VERDICTS[0],
        ontoggle: ({ target }) => opened.set(name + verdict, target.open),
      },
        make("summary", { textContent: `${verdict}: ${own.length}` }), make("ul", { className: "claims" }, ...own.map(item)))));
  }
}

const VERDICTS = ["does not hold here", "holds", "holds under a condition", "undecided", "not reachable here", "not finished"];

const opened = new Map(); // paper and verdict -> whether the reader has left this list open

let ledger = null;
const every = () => (ledger ??= ask(`${ROOT}api/ledger`).catch((error) => {
  ledger = null;
  throw error;
}));
const claimOf = async (name) => (await every()).find((claim) => claim.id === name);

/** The first picture of a view, with a few of its controls. */
class Live extends Dynamics {
  async enter({ name, values, controls }) {
    this.view = (await Dynamics.views()).find((view) => view.name === name);
    const prefix = `live-${Live.count++}-`;
    this.controls = this.view.controls.map((one) => control(one, String(values[one.name]), () => this.changed(), prefix));
    const form = this.layOut(this.controls.filter((one) => controls.includes(one.name)).map((one) => one.element));
    this.link = make("a", { textContent: "All controls" });
    form.append(this.link);
    this.root.replaceChildren(make("div", { className: "live" }, form, this.regime, this.charts));
    this.address();
    await this.update(true);
  }

  static count = 0;

  address() {
    this.link.href = `${ROOT}dynamics/${this.view.name}?${this.query()}`;
  }

  draw(answer) {
    return super.draw({ ...answer, pictures: answer.pictures.slice(0, 1) });
  }
}
