// What all views share: loading images for the latest wish, and knowing whether they were seen.
import { make } from "../page.js";
import { store } from "./store.js";

/** Tells whether each of some images has been on the screen, at least a `share` of it, for `time` ms. */
export class Sight {
  #timers = new Map(); // unseen image -> its timer; null while it is out of view
  #observer;

  constructor(time, share) {
    this.#observer = new IntersectionObserver((entries) => {
      for (const { target, intersectionRatio } of entries.filter((one) => this.#timers.has(one.target))) {
        clearTimeout(this.#timers.get(target));
        this.#timers.set(target, intersectionRatio < share ? null : setTimeout(() => {
          this.#timers.delete(target);
          store.emit("change");
        }, time));
      }
      store.emit("change");
    }, { threshold: share });
  }

  watch(images) {
    this.#observer.disconnect();
    this.#timers.forEach(clearTimeout);
    this.#timers = new Map(images.map((one) => [one, undefined]));
    for (const one of images) this.#observer.observe(one);
  }

  get isComplete() {
    return !this.#timers.size;
  }

  /** Whether some image only needs more time. */
  get isWaiting() {
    return [...this.#timers.values()].some((timer) => timer !== null);
  }

  /** The first image that has yet to be scrolled to. */
  get hidden() {
    return [...this.#timers].find(([, timer]) => timer === null)?.[0];
  }
}

/**
 * A view has `fetch`, which gets its images, and `show`, which puts them on the screen. `draw` updates its
 * words and buttons from the store. Its keys are those of its buttons.
 */
export class View {
  #turn = 0;
  isLoading = false;
  element = make("section");
  heading = make("h1");
  about = make("p", { className: "note", role: "status" });

  constructor(query) {
    this.query = query;
    this.element.append(this.heading, this.about);
  }

  get isBusy() {
    return store.isChanging || this.isLoading || Boolean(this.sight?.isWaiting);
  }

  /** Of several loads, the last one is shown. */
  async load() {
    const turn = ++this.#turn;
    this.isLoading = true;
    store.emit("change");
    try {
      const fetching = this.fetch();
      store.loading = Promise.allSettled([fetching]);
      const found = await fetching;
      if (turn === this.#turn) this.show(found);
    } catch (error) {
      if (turn === this.#turn) this.failed(error);
    }
    if (turn === this.#turn) this.isLoading = false;
    store.emit("change");
  }

  /** Takes the images away, since they may be outdated. */
  failed(error) {
    store.error ||= error.message;
    this.show(undefined);
  }

  /** Changes the address, so that a reload comes back here. */
  remember(changes) {
    for (const [key, value] of Object.entries(changes)) {
      if (value) this.query.set(key, value);
      else this.query.delete(key);
    }
    if (this.element.isConnected) history.replaceState(null, "", `?${this.query}`);
  }

  /** Whether an answer may be saved now. If an image is out of view, the page scrolls to it instead. */
  mayAnswer() {
    if (store.isChanging || this.isLoading) return false;
    this.sight?.hidden?.scrollIntoView();
    return this.sight?.isComplete ?? true;
  }

  draw() {}

  changedOutside() {
    this.load();
  }

  travelled() {
    this.load();
  }

  leave() {
    this.#turn += 1;
    this.sight?.watch([]);
  }
}
