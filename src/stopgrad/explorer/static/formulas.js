// Claims are plain text, which a terminal prints too. Here their formulas get Greek letters and small indices.
import { make } from "./page.js";

const SIGNS = {
  alpha: "α", beta: "β", gamma: "γ", eps: "ε", eta: "η", theta: "θ", lam: "λ", lambda: "λ", rho: "ρ", sigma: "σ", Sigma: "Σ", tau: "τ",
  "<=": "≤", ">=": "≥", "->": "→",
};
const NAMES = Object.keys(SIGNS).filter((name) => /^\w/.test(name)).join("|");
// A letter or the name of one, alone or with one index. Names of claims, measures and settings are left alone.
const SYMBOL = String.raw`(?<![\w.]|\w-)(?<base>${NAMES}|[A-Za-z])(?:_(?<index>[A-Za-z0-9]+))?(?!\w)`;
const POWER = String.raw`\^(?:\((?<long>[^()]*)\)|(?<short>-?\w+))`;
const PART = new RegExp(`${SYMBOL}|${POWER}|(?<sign><=|>=|->)`, "g");
const KEPT = "code, pre, script, small, .plot";

/** Text and elements for a text with formulas. */
export function formulas(text) {
  const parts = [];
  let done = 0;
  for (const { 0: found, index: at, groups } of text.matchAll(PART)) {
    const { base, index, long, short, sign } = groups;
    parts.push(text.slice(done, at), SIGNS[base ?? sign] ?? base ?? make("sup", {}, ...formulas(long ?? short)));
    if (index) parts.push(make("sub", { textContent: index }));
    done = at + found.length;
  }
  return [...parts, text.slice(done)];
}

/** Typesets the formulas in all text below an element, and returns the element. */
export function typeset(element) {
  const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT), texts = [];
  while (walker.nextNode()) if (!walker.currentNode.parentElement.closest(KEPT)) texts.push(walker.currentNode);
  for (const text of texts) text.replaceWith(...formulas(text.data));
  element.normalize();
  return element;
}
