import { element, setParts, setText } from "./dom.js";
import { nodeName } from "./safe-text.js";
import { said } from "./words.js";

/**
 * @typedef {import("./model.js").NameRow} NameRow
 */

const KEPT_AS = "rollcall.token";

/** Manages the access token that the user entered, kept while this tab is open, and the eviction dialog that needs it. */
export class Access {
  /** @type {string | undefined} */
  #token = remembered();
  #mayEvict = true;
  #onChange;
  /** @type {{ row: NameRow, scope: string } | undefined} */
  #asked;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
    const input = /** @type {HTMLInputElement} */ (element("token"));
    element("token-open").addEventListener("click", () => this.ask());
    element("token-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.#use(input.value.trim());
      input.value = "";
      dialog("token-dialog").close();
    });
    element("token-forget").addEventListener("click", () => {
      this.#use("");
      dialog("token-dialog").close();
    });
    element("token-cancel").addEventListener("click", () => dialog("token-dialog").close());
    element("evict-cancel").addEventListener("click", () => dialog("evict-dialog").close());
    element("evict-form").addEventListener("submit", (event) => {
      event.preventDefault();
      dialog("evict-dialog").close();
      void this.#evict();
    });
  }

  get token() {
    return this.#token;
  }

  /** True if there is a token and no eviction with it was rejected. Only a rejection reveals a token's permissions. */
  get canEvict() {
    return this.#token !== undefined && this.#mayEvict;
  }

  /** @param {string} [why] */
  ask(why = "") {
    setText(element("token-why"), why);
    element("token-forget").hidden = this.#token === undefined;
    if (!dialog("token-dialog").open) dialog("token-dialog").showModal();
  }

  /**
   * Asks the user to confirm an eviction.
   *
   * @param {NameRow} row
   * @param {string} scope
   */
  confirmEvict(row, scope) {
    this.#asked = { row, scope };
    setParts(element("evict-words"), ["Evict ", said(row.name), " from ", said(nodeName(row.node)), "?"]);
    dialog("evict-dialog").showModal();
  }

  /** @param {string} token */
  #use(token) {
    this.#token = token === "" ? undefined : token;
    this.#mayEvict = true;
    try {
      if (token === "") sessionStorage.removeItem(KEPT_AS);
      else sessionStorage.setItem(KEPT_AS, token);
    } catch {
      // Storage is unavailable, as in a private window. The token then lasts until the page is reloaded.
    }
    this.#onChange();
  }

  async #evict() {
    const asked = this.#asked;
    if (asked === undefined) return;
    const { row, scope } = asked;
    const url = `v1/names/${encodeURIComponent(row.name)}?scope=${encodeURIComponent(scope)}`;
    try {
      const response = await fetch(url, {
        method: "DELETE",
        headers: { authorization: `Bearer ${this.#token}` },
      });
      if (response.ok) {
        setParts(element("said"), [said(row.name), " was evicted."]);
        return;
      }
      const problem = await response.json().catch(() => ({}));
      if (response.status === 401 || response.status === 403) {
        this.#mayEvict = false;
        this.#onChange();
      }
      setParts(element("said"), [
        said(row.name),
        " was not evicted: ",
        said(problem.detail ?? response.statusText),
      ]);
    } catch (error) {
      setParts(element("said"), [said(row.name), ` was not evicted: ${error}`]);
    }
  }
}

/** @param {string} id */
function dialog(id) {
  return /** @type {HTMLDialogElement} */ (element(id));
}

function remembered() {
  try {
    return sessionStorage.getItem(KEPT_AS) ?? undefined;
  } catch {
    // Storage is unavailable, so there is no saved token.
    return undefined;
  }
}
