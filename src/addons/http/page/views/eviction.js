import { requestJson } from "../network/api.js";
import { userText } from "../text/format.js";
import { escapeInvisible, nodeName } from "../text/safe-text.js";
import { createElement, dialog, element, setParts } from "./dom.js";

/**
 * @typedef {import("../model/model.js").NameRow} NameRow
 * @typedef {{ state: "done" | "refused" | "unknown", words: string }} Outcome
 */

/** How long an outcome stays before it fades. A failure has more to read. */
const SHOWN_MS = { done: 6_000, refused: 15_000, unknown: 15_000 };
const FADE_MS = 600;

/** Asks before a name is evicted, and shows each eviction from its request until its outcome fades. */
export class Eviction {
  #scope;
  #onDenied;
  /** @type {NameRow | undefined} */
  #asked;

  /**
   * @param {string} scope
   * @param {() => void} onDenied called if the token does not allow evictions
   */
  constructor(scope, onDenied) {
    this.#scope = scope;
    this.#onDenied = onDenied;
    element("evict-cancel").addEventListener("click", () => dialog("evict-dialog").close());
    element("evict-form").addEventListener("submit", (event) => {
      event.preventDefault();
      dialog("evict-dialog").close();
      if (this.#asked !== undefined) void this.#evict(this.#asked);
    });
  }

  /**
   * @param {NameRow} row
   * @param {boolean} isSingleton
   */
  confirm(row, isSingleton) {
    this.#asked = row;
    setParts(element("evict-words"), [
      "Evict ",
      userText(row.name),
      " from ",
      userText(nodeName(row.node)),
      "?",
    ]);
    setParts(element("evict-holder"), [userText(row.pid)]);
    element("evict-process").hidden = isSingleton;
    element("evict-singleton").hidden = !isSingleton;
    dialog("evict-dialog").showModal();
  }

  /** @param {NameRow} row */
  async #evict(row) {
    const line = createElement("p");
    line.dataset["state"] = "pending";
    setParts(line, ["Evicting ", userText(row.name), "…"]);
    element("said").append(line);
    const { state, words } = await this.#request(row);
    line.dataset["state"] = state;
    setParts(line, [userText(row.name), words]);
    await line.animate({ opacity: 0 }, { delay: SHOWN_MS[state], duration: FADE_MS }).finished;
    line.remove();
  }

  /**
   * @param {NameRow} row
   * @returns {Promise<Outcome>}
   */
  async #request({ name, pid }) {
    // With the pid, a holder that took the name while the dialog was open keeps it.
    const query = new URLSearchParams({ scope: this.#scope, pid });
    try {
      await requestJson(`v1/names/${encodeURIComponent(name)}?${query}`, { method: "DELETE" });
      return { state: "done", words: " was evicted." };
    } catch (error) {
      const { message, status } = /** @type {import("../network/api.js").ApiError} */ (error);
      if (status === 401 || status === 403) this.#onDenied();
      // The server's own words for 401 are advice for API clients.
      const why = status === 401 ? "Evicting needs an admin token." : escapeInvisible(message);
      return status >= 400 && status < 500
        ? { state: "refused", words: ` was not evicted: ${why}` }
        : { state: "unknown", words: ` may or may not be evicted: ${why}` };
    }
  }
}
