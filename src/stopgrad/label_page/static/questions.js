// What the page has to tell or ask after an editor has saved the table.
import { make } from "../page.js";
import { button, counted, redraw, tile } from "./elements.js";
import { store } from "./store.js";

const named = (label) => (label ? `“${label}”` : "no label");
const buttons = (...children) => make("div", { className: "buttons" }, ...children);

function choice(text, path, content) {
  return button(text, "", () => store.change(path, content, () => store.emit("outside", { labels: true })));
}

function question(image) {
  const ids = [image.id];
  return make("div", { className: "question" }, make("div", { className: "tiles" }, tile(image, image.id)), buttons(
    choice(`Page: ${named(image.answer)}`, "settle", { ids, use_page: true }),
    choice(`Table: ${named(image.label)}`, "settle", { ids, use_page: false }),
  ));
}

export class Questions {
  element = make("div", { role: "alert" });

  draw() {
    const { disputed, restored, file } = store.state, images = store.summary?.disputed ?? [];
    redraw(this.element, [disputed, restored, images], () => [
      ...(disputed ? [
        make("p", { className: "wrong" }, `The page and ${file} disagree about ${counted(disputed, "image")}. Which is right?`),
        ...images.map(question),
      ] : []),
      ...(disputed > 1 ? [buttons(
        choice("The page, for all", "settle", { use_page: true }), choice("The table, for all", "settle", { use_page: false }),
      )] : []),
      ...(restored ? [
        make("p", {}, `${file} was saved without your last ${counted(restored, "answer")} here. They are back, and its other edits are kept.`),
        buttons(choice("OK", "restored", { use_page: true }), choice("I meant to drop them", "restored", { use_page: false })),
      ] : []),
    ]);
  }
}
