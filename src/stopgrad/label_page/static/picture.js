// The picture of an image. All parts of the page get it here.
import { make } from "../page.js";
import { address } from "./store.js";

const SIDES = [192, 384, 768]; // few, so that a picture that was loaded ahead is the one that is shown

export const pictureAddress = ({ id, stamp }, side, more = {}) => address("image", { id, stamp, side, ...more });

/** The side to ask for, if a picture is shown at so many pixels. */
export const sideFor = (shown) => SIDES.find((side) => side >= 0.9 * shown * devicePixelRatio) ?? SIDES.at(-1);

/** `more` has further arguments of the route "image", such as `around`. */
export function picture(image, side = SIDES[0], more = {}, isLazy = false) {
  return make("img", { loading: isLazy ? "lazy" : "eager", src: pictureAddress(image, side, more), alt: image.id, draggable: false });
}

/** Whether an element's picture could be loaded. */
export const loaded = (element) => element.decode().then(() => true, () => false);

/** Whether an image was drawn at random, so that a hint would bias its answer. */
export const isBlind = ({ asked }) => ["random", "audit", "directed"].includes(asked);
