// Finds the view of the address, and keeps the address that of the view.
import { Dynamics } from "./dynamics.js";
import { Label } from "./label/index.js";
import { Ledger } from "./ledger.js";
import { ROOT } from "./page.js";
import { Papers } from "./papers.js";
import { Runs } from "./runs.js";

const PARTS = { papers: Papers, dynamics: Dynamics, runs: Runs, ledger: Ledger, label: Label };
const main = document.getElementById("view");
const places = new Map(); // path of a list or a guided page -> how far it was scrolled when it was left
let shown = null, shownPath = null;

async function show() {
  const [part = "", item = ""] = location.pathname.slice(ROOT.length).split("/").filter(Boolean).map(decodeURIComponent);
  const name = part in PARTS ? part : "dynamics";
  for (const link of document.querySelectorAll("nav[aria-label=Parts] a")) {
    const here = link.pathname === ROOT + name;
    link.toggleAttribute("aria-current", here);
    if (here) link.setAttribute("aria-current", "page");
  }
  if (shownPath) places.set(shownPath, scrollY);
  shownPath = null;
  if (!(shown instanceof PARTS[name] && shown.isLasting)) { // a lasting part follows its own addresses
    shown?.leave?.();
    main.replaceChildren(document.createElement("div"));
    shown = new PARTS[name](main.firstChild);
  }
  const root = main.firstChild;
  try {
    await shown.enter(item, new URLSearchParams(location.search));
    if (root.isConnected && ["ledger", "runs", "papers"].includes(name)) {
      shownPath = item && name !== "papers" ? null : location.pathname;
      if (places.has(shownPath)) scrollTo(0, places.get(shownPath));
    }
  } catch (error) {
    root.replaceChildren(Object.assign(document.createElement("p"), { textContent: error.message, role: "alert" }));
  }
}

document.addEventListener("click", (event) => {
  const link = event.target.closest?.("a[href^='/']");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey || link.target) return;
  event.preventDefault();
  history.pushState(null, "", link.href);
  show();
  main.focus({ preventScroll: true });
});
history.scrollRestoration = "manual"; // the browser would scroll before the list is there
addEventListener("popstate", show);
// relative addresses would change their meaning with the view
for (const link of document.querySelectorAll("nav a, link[rel=icon]")) link.href = new URL(link.href).pathname;
const opened = new URL(location.href);
if (opened.searchParams.has("token")) { // a cookie has it now, and a copied link must not
  opened.searchParams.delete("token");
  history.replaceState(null, "", opened);
}
show();
