// A key presses the button that shows it. No letter is a key, so that a name can always be typed.

/** Which keys the focused element needs for itself. The style sheet hides these on the buttons. */
function focusKind() {
  const focused = document.activeElement;
  if (focused.matches("input[type=text]")) return focused.value ? "text" : "empty";
  return focused.matches(":is(button, a, summary):not(dialog *)") ? "control" : "";
}

function nameOf({ key, ctrlKey, metaKey, shiftKey, altKey }) {
  if (altKey || !(ctrlKey || metaKey)) return key;
  return `Control+${shiftKey && key.toUpperCase() === "Z" ? "Y" : key.toUpperCase()}`;
}

function pressed(event, root) {
  const kind = focusKind(), name = nameOf(event), isCharacter = name.length === 1;
  if (document.querySelector("dialog[open]") || event.isComposing) return;
  if (name === "Escape") document.activeElement.blur();
  if (kind === "text" || (kind === "empty" && isCharacter) || (kind === "control" && name === "Enter")) return;
  const buttons = event.altKey ? [] : [...root.querySelectorAll("button[aria-keyshortcuts]")];
  const button = buttons.find((one) => one.ariaKeyShortcuts.split(" ").includes(name) && !one.closest("[hidden]"));
  if (button) {
    event.preventDefault();
    if (!event.repeat) button.click();
  } else if ((isCharacter && name !== " ") || name === "Dead" || name === "Process") {
    root.querySelector("input.takes-letters")?.focus(); // and the letter goes there
  }
}

export function listenToKeys(root, signal) {
  const mark = () => { root.dataset.focus = focusKind(); };
  for (const name of ["focusin", "focusout", "input", "submit"]) addEventListener(name, mark, { signal });
  addEventListener("keydown", (event) => pressed(event, root), { signal });
  // a button that kept the focus after a click would take the next Enter
  root.addEventListener("mousedown", (event) => {
    if (!event.target.closest("button, summary")) return;
    event.preventDefault();
    document.activeElement.blur();
  });
  // the second half of a double click would hit whatever comes next
  root.addEventListener("click", (event) => {
    if (event.detail !== 2 || !event.target.closest("button")) return;
    event.preventDefault();
    event.stopPropagation();
  }, { capture: true });
}
