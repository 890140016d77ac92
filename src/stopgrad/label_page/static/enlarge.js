// An image as large as the window, and why it gets its class.
import { make } from "../page.js";
import { button, buttons, link, named, note, showDialog } from "./elements.js";
import { isBlind, picture, pictureAddress } from "./picture.js";
import { pageAddress, store } from "./store.js";

const SIDE = 2048;

const neighbour = (one) => make(
  "figure", { title: one.id }, picture(one),
  make("figcaption", {}, `${one.similarity.toFixed(2)} `, link(one.label, pageAddress("review", { name: one.label, id: one.id }), { title: "Correct" })),
);

/** An element that fills itself, or stays empty if there is nothing to say. */
function explanation(image) {
  const element = make("div", { className: "explanation", role: "status" });
  const fill = ({ classes: [best, second], nearest }) => element.append(
    ...(best ? [make("p", {}, "Likeliest class: ", named(best), ". Second best: ", named(second), ".")] : []),
    ...(nearest.length ? [note(`The nearest labelled ${store.state.noun}s`), make("div", { className: "small-pictures" }, ...nearest.map(neighbour))] : []),
  );
  if (!isBlind(image)) store.get("explanation", { id: image.id }).then(fill, (error) => element.append(note(error.message)));
  return element;
}

export function enlarge(image) {
  const { bands, tiled } = store.state, { id } = image;
  const around = make("input", { type: "checkbox" }), contrast = make("input", { type: "checkbox" }), marked = make("input", { type: "checkbox", checked: true });
  const band = make("select", {}, new Option("all", 0), ...Array.from({ length: bands }, (_, i) => new Option(i + 1)));
  const large = picture(image, SIDE);
  const onchange = () => {
    large.src = pictureAddress(image, SIDE, { band: band.value, stretch: contrast.checked, around: around.checked, marked: marked.checked });
  };
  const dialog = showDialog(
    { className: "enlarged", ariaLabel: id, onchange },
    buttons(
      button("Close", "Escape", () => dialog.close()),
      make("label", { hidden: bands === 1 }, "Band ", band), make("label", {}, contrast, " More contrast"),
      make("label", { hidden: !tiled }, around, " Surroundings"), make("label", { hidden: store.state.noun !== "object" }, marked, " Outline"),
      link(`Similar ${store.state.noun}s`, pageAddress("search", { id }), { hidden: isBlind(image) }),
      link("Show in its field", pageAddress("field", { id }), { hidden: isBlind(image) || store.state.noun !== "object" }),
    ),
    make("div", { className: "beside" }, large, explanation(image)), note(id),
  );
}
