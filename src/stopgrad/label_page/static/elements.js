// Images of the folder, small and enlarged, and the buttons and words around them.
import { make } from "../page.js";
import { explanation, isBlind } from "./explanation.js";
import { address, store, viewAddress } from "./store.js";

const CONTROL = navigator.platform.startsWith("Mac") ? "⌘" : "Ctrl+";

export const number = (value) => value.toLocaleString("en");
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
export const note = (textContent) => make("p", { className: "note", textContent });

/** A note of the commands as a sentence. A file's name at its start keeps its case. */
export function sentence(words) {
  return note(words.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/[^.]$/, "$&."));
}

/** Calls `draw` unless `content` is what the element shows already. New children would lose the focus, or a click. */
export function redraw(element, content, draw) {
  const text = JSON.stringify(content);
  if (element.drawn !== text) element.replaceChildren(...draw());
  element.drawn = text;
}

export function hint(key) {
  const textContent = key.replace("Control+", CONTROL).replace("ArrowRight", "→");
  return make("kbd", { textContent, ariaHidden: "true", className: key.length === 1 ? "character" : key.toLowerCase() });
}

/** A button, which `keys` press too. They are named as in aria-keyshortcuts. */
export function button(text, keys, onclick, properties = {}) {
  const hints = keys.split(" ").filter(Boolean).map(hint);
  return make("button", { type: "button", onclick, ...(keys && { ariaKeyShortcuts: keys }), ...properties }, ...hints, text);
}

/** A list of the classes, for the fields that take a name. */
export function drawNames(list) {
  redraw(list, store.classes, () => store.classes.map((name) => new Option(name)));
}

/** A list to choose a class from. */
export function drawChoice(select, chosen) {
  redraw(select, store.classes, () => store.classes.map((name) => new Option(name, name)));
  if (select.value !== chosen) select.value = chosen;
}

export function picture({ id, stamp }, side = 192, more = {}) {
  return make("img", { src: address("image", { id, stamp, side, ...more }), alt: id });
}

/** Whether an element's picture could be loaded. */
export const loaded = (image) => image.decode().then(() => true, () => false);

/** A small image that enlarges on a click. */
export function tile(image, ...caption) {
  const small = Object.assign(picture(image), { loading: "lazy" });
  return make("figure", {}, button(small, "", () => enlarge(image)), make("figcaption", {}, ...caption));
}

/** A link to where an image's label is corrected. */
export function labelLink({ id, label }) {
  return make("a", { href: viewAddress("review", { name: label, id }), textContent: label, title: "Correct" });
}

/** A small image with a box to tick. */
export function tickable(image, checked) {
  return make(
    "figure", {}, make("label", {}, make("input", { type: "checkbox", checked, value: image.id }), picture(image)),
    button("+", "", () => enlarge(image), { className: "corner", ariaLabel: `Enlarge ${image.id}`, title: "Enlarge" }),
  );
}

export const tickedIn = (tiles) => new Set([...tiles.querySelectorAll("input:checked")].map(({ value }) => value));

export function enlarge(image) {
  const { bands, tiled } = store.state, { id } = image;
  const around = make("input", { type: "checkbox" });
  const large = picture(image, 2048), contrast = make("input", { type: "checkbox" });
  const numbers = Array.from({ length: bands }, (_, i) => new Option(i + 1));
  const band = make("select", {}, new Option("all", 0), ...numbers);
  const close = () => dialog.close();
  const dialog = make(
    "dialog", { className: "enlarged", ariaLabel: id, onclose: () => dialog.remove() },
    make(
      "div", { className: "buttons" }, button("Close", "Escape", close),
      make("label", { hidden: bands === 1 }, "Band ", band), make("label", {}, contrast, " More contrast"),
      make("label", { hidden: !tiled }, around, " Surroundings"),
      make("a", { href: viewAddress("search", { id }), textContent: "Similar images", hidden: isBlind(image) }),
    ),
    large, explanation(image), note(id),
  );
  dialog.onchange = () => {
    large.src = picture(image, 2048, { band: band.value, stretch: contrast.checked, around: around.checked }).src;
  };
  document.querySelector("main").append(dialog);
  dialog.showModal();
}
