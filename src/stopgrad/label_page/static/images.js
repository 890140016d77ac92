// Images of the folder, small and enlarged, and the buttons around them.
import { make, ROOT } from "../page.js";
import { address } from "./labels.js";

export const picture = (id, side = 192, around = false) => make("img", { src: address("image", { id, side, around }), alt: id });

export function button(text, key, onclick, properties = {}) {
  const hint = key ? [make("kbd", { textContent: key, ariaHidden: "true" })] : [];
  return make("button", { type: "button", onclick, ...(key && { ariaKeyShortcuts: key }), ...properties }, ...hint, text);
}

/** A small image that enlarges on a click. */
export function tile(id, caption, state) {
  const image = Object.assign(picture(id), { loading: "lazy" });
  return make("figure", {}, button(image, "", () => enlarge(id, state)), make("figcaption", { textContent: caption }));
}

/** A small image with a box to tick. */
export function tickable(id, checked, state) {
  return make(
    "figure", {}, make("label", {}, make("input", { type: "checkbox", checked, value: id }), picture(id)),
    button("+", "", () => enlarge(id, state), { className: "corner", ariaLabel: `Enlarge ${id}`, title: "Enlarge" }),
  );
}

export function enlarge(id, { bands, tiled }) {
  const around = make("input", { type: "checkbox" });
  const image = picture(id, 2048), contrast = make("input", { type: "checkbox" });
  const numbers = Array.from({ length: bands }, (_, i) => new Option(i + 1));
  const band = make("select", {}, new Option("all", 0), ...numbers);
  const close = () => dialog.close();
  const dialog = make(
    "dialog", { className: "enlarged", ariaLabel: id, onclose: () => dialog.remove() },
    make(
      "div", { className: "buttons" }, button("Close", "Escape", close),
      make("label", { hidden: bands === 1 }, "Band ", band), make("label", {}, contrast, " More contrast"),
      make("label", { hidden: !tiled }, around, " Surroundings"),
      make("a", { href: `${ROOT}label/search?${new URLSearchParams({ id })}`, textContent: "Similar images" }),
    ),
    image, make("p", { className: "note", textContent: id }),
  );
  dialog.onchange = () => {
    image.src = address("image", { id, side: 2048, band: band.value, stretch: contrast.checked, around: around.checked });
  };
  document.querySelector("main").append(dialog);
  dialog.showModal();
}
