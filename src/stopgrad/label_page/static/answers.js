// The ways to name a class: a field to type it, and a button with a key for each one that exists.
import { make } from "../page.js";
import { button, drawNames, hint, redraw } from "./elements.js";
import { store } from "./store.js";

const DIGITS = [..."1234567890"];

export class Answers {
  buttons = make("div", { className: "classes" });
  names = make("datalist", { id: "classes" });
  field = make("input", { type: "text", id: "name", className: "takes-letters", autocomplete: "off", maxLength: 100 });

  /** `give(label, isTyped)` returns nothing if it is too early, or else whether it has worked, perhaps as a promise. */
  constructor(give) {
    this.give = give;
    this.field.setAttribute("list", "classes");
    this.form = make(
      "form", { className: "typed" }, make("label", { htmlFor: "name" }, "Type a class"), this.field, make("button", {}, hint("Enter"), "Save"), this.names,
    );
    this.form.onsubmit = (event) => {
      event.preventDefault();
      this.typed(this.field.value.trim());
    };
  }

  /** The button for an image whose class cannot be told. The arrow presses it too, unless that turns a page. */
  unsure(keys = "? ArrowRight") {
    return button("Unsure, skip", keys, () => this.choose(""));
  }

  /** Gives a class that exists, or none. A name that was begun would run into the next one. */
  choose(label) {
    if (!this.give(label, false)) return;
    this.field.value = "";
    this.field.blur();
  }

  async typed(name) {
    const saving = name && this.give(name, true);
    if (!saving) return;
    this.field.value = ""; // at once, since the next name may be typed before the reply comes
    if (!/^[-+\d]/.test(name)) this.field.blur(); // after a name such as 1+, the next one needs the digits too
    if (await saving || this.field.value) return;
    this.field.value = name;
    this.field.focus();
  }

  draw(suggestion) {
    const { classes } = store.state;
    drawNames(this.names);
    redraw(this.buttons, [classes, suggestion], () => classes.flatMap((name, i) => {
      const keys = [DIGITS[i], name === suggestion && "Enter"].filter(Boolean).join(" ");
      return name ? button(name, keys, () => this.choose(name), { className: name === suggestion ? "main" : "" }) : [];
    }));
  }
}
