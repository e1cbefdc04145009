import { createElement } from "./dom.js";

/** The open rows of one list, by key. A row that leaves the list and comes back is open again. */
export class OpenRows {
  /** @type {Set<string>} */
  #keys = new Set();

  /**
   * Creates a row that opens by mouse and keyboard. Its body exists only while it is open.
   *
   * @param {string} key
   * @param {readonly Node[]} heading
   * @param {(body: HTMLElement) => void} fill called with an empty body each time that the row opens
   */
  create(key, heading, fill) {
    const details = createElement("details", "row", createElement("summary", "", ...heading));
    details.open = this.#keys.has(key);
    details.addEventListener("toggle", () => {
      details.children[1]?.remove();
      if (!details.open) {
        this.#keys.delete(key);
        return;
      }
      this.#keys.add(key);
      const body = createElement("div", "opened");
      details.append(body);
      fill(body);
    });
    return createElement("li", "", details);
  }
}

/**
 * Returns the parts of a row that `OpenRows` created. `body` is undefined while the row is closed.
 *
 * @param {Element} item
 */
export function partsOfRow(item) {
  const [summary, body] = item.firstElementChild?.children ?? [];
  const heading = /** @type {HTMLElement[]} */ ([...(summary?.children ?? [])]);
  return { heading, body: /** @type {HTMLElement | undefined} */ (body) };
}

/**
 * Calls `refresh` now, and again after each pause, until `body` leaves the page. A hidden tab skips the calls.
 *
 * @param {Element} body
 * @param {number} pauseMs
 * @param {() => Promise<void>} refresh must not reject
 */
export async function refreshWhileOpen(body, pauseMs, refresh) {
  while (body.isConnected) {
    if (!document.hidden) await refresh();
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
