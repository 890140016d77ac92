// The labels on the server: their summary, saving, and undo.
import { ask, ROOT } from "../page.js";

export const address = (path, query = {}) => `${ROOT}api/label/${path}?${new URLSearchParams(query)}`;
export const reviewAddress = (query) => `${ROOT}label/review?${new URLSearchParams(query)}`;
export const number = (value) => value.toLocaleString("en");
export const SILENT = "The server does not answer. Start stopgrad label again.";

export class Labels extends EventTarget {
  names = []; // of the classes; new ones come last, so that no key changes its meaning
  saved = []; // lists of changes, for undo
  requests = 0; // for the summary
  answered = 0;

  async refresh() {
    const request = ++this.requests, state = await ask(address("summary"));
    if (request < this.answered) return; // an older answer could bring back a class that was renamed
    Object.assign(this, { state, answered: request });
    this.table ??= this.state.table;
    this.changed(this.state.classes.map(({ name }) => name));
  }

  /** Refreshes without making the user wait, with at most one request under way. */
  refreshSoon() {
    this.stale = true;
    this.refreshing ??= this.refreshWhileStale();
    return this.refreshing;
  }

  async refreshWhileStale() {
    while (this.stale) {
      this.stale = false;
      await this.refresh().catch(({ message }) => this.dispatchEvent(new CustomEvent("fault", { detail: message })));
    }
    this.refreshing = undefined;
  }

  changed(names) {
    this.names = [...new Set([...this.names, ...names.filter(Boolean)])];
    this.dispatchEvent(new Event("change"));
  }

  /** Posts a file, or anything else as JSON. */
  async post(path, content = {}, query = {}) {
    const file = content instanceof Blob;
    const headers = { "content-type": file ? "application/octet-stream" : "application/json", "x-table": this.table };
    try {
      return await ask(address(path, query), undefined, { method: "POST", headers, body: file ? content : JSON.stringify(content) });
    } catch (error) {
      throw error instanceof TypeError ? new Error(`Not saved. ${SILENT}`) : error;
    }
  }

  /** Resolves once the labels are on the disk. */
  async save(changes) {
    const written = await this.post("labels", changes);
    this.saved.push({ written, names: this.names });
    this.changed(written.map(({ label }) => label));
    this.refreshSoon();
  }

  /** Renames a class, which keeps its key, or merges it into another. Returns the name as it was saved. */
  async rename(old, typed) {
    const written = await this.post("rename", { old, new: typed }), name = written[0]?.label ?? old;
    const merged = name !== old && this.names.includes(name);
    this.saved.push({ written, names: this.names, renamed: merged ? undefined : { old, name } });
    this.names = merged ? this.names.filter((one) => one !== old) : this.names.map((one) => (one === old ? name : one));
    this.answered = this.requests + 1;
    await this.refresh();
    return name;
  }

  /** The images that were answered last, each with its present label. */
  recent(count) {
    const now = new Map(this.saved.flatMap(({ written }) => written).map((one) => [one.id, one]));
    return [...now.values()].slice(-count).reverse();
  }

  /** Takes back the last changes, and returns them. */
  async undo() {
    const last = this.saved.at(-1);
    if (!last) return [];
    try {
      if (last.renamed) await this.post("rename", { old: last.renamed.name, new: last.renamed.old });
      else await this.post("labels", last.written.map(({ id, label, was }) => ({ id, ...was, before: label })));
    } catch (error) {
      if (error.status === 409) this.saved.pop();
      throw error;
    }
    this.saved.pop();
    this.names = last.names;
    this.answered = this.requests + 1;
    await this.refresh();
    return last.written;
  }
}
