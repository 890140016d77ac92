// The labels on the server: their summary, saving, and undo.
import { ask } from "../page.js";

export const address = (path, query = {}) => `/api/label/${path}?${new URLSearchParams(query)}`;

export class Labels extends EventTarget {
  names = []; // of the classes; new ones come last, so that no key changes its meaning
  saved = []; // lists of changes, for undo

  async refresh() {
    this.state = await ask(address("summary"));
    this.table ??= this.state.table;
    this.changed(this.state.classes.map(({ name }) => name));
  }

  /** Refreshes without making the user wait, with at most one request under way. */
  async refreshSoon() {
    this.stale = true;
    if (this.refreshing) return;
    this.refreshing = true;
    while (this.stale) {
      this.stale = false;
      await this.refresh().catch(({ message }) => this.dispatchEvent(new CustomEvent("fault", { detail: message })));
    }
    this.refreshing = false;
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
      throw error instanceof TypeError ? new Error("Not saved: the server does not answer. Start stopgrad label again.") : error;
    }
  }

  /** Resolves once the labels are on the disk. */
  async save(changes) {
    const written = await this.post("labels", changes);
    this.saved.push({ written, names: this.names });
    this.changed(written.map(({ label }) => label));
    this.refreshSoon();
  }

  /** Takes back the last changes, and returns them. */
  async undo() {
    const last = this.saved.at(-1);
    if (!last) return [];
    try {
      await this.post("labels", last.written.map(({ id, label }) => ({ id, label: "", asked: "", before: label })));
    } catch (error) {
      if (error.status === 409) this.saved.pop();
      throw error;
    }
    this.saved.pop();
    this.names = last.names;
    await this.refresh();
    return last.written;
  }
}
