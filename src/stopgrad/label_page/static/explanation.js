// Why an image gets its class: the second-best one, and the most similar images that have a label.
import { make } from "../page.js";
import { labelLink, note, picture } from "./elements.js";
import { store } from "./store.js";

/** Whether an image was drawn at random, so that a hint would bias its answer. */
export function isBlind({ asked }) {
  return ["random", "audit", "directed"].includes(asked);
}

/** An element that fills itself, or stays empty if there is nothing to say. */
export function explanation(image) {
  const element = make("div", { className: "explanation", role: "status" });
  const fill = ({ classes: [best, second], nearest }) => element.append(
    ...(best ? [make("p", {}, "Likeliest class: ", make("b", {}, best), ". Second best: ", make("b", {}, second), ".")] : []),
    ...(nearest.length ? [note("The nearest labelled images"), make("div", { className: "tiles" }, ...nearest.map((one) => make(
      "figure", { title: one.id }, picture(one), make("figcaption", {}, `${one.similarity.toFixed(2)} `, labelLink(one)),
    )))] : []),
  );
  if (!isBlind(image)) store.get("explanation", { id: image.id }).then(fill, (error) => element.append(note(error.message)));
  return element;
}
