import { userText } from "../text/format.js";
import { nodeName } from "../text/safe-text.js";
import { element, setParts, setText } from "./dom.js";

/**
 * @typedef {import("../model/model.js").NameRow} NameRow
 */

const TOKEN_STORAGE_KEY = "rollcall.token";
const TOKEN_FRAGMENT = "#token=";

/** Manages the access token from the server's link or from the user, kept while this tab is open, and the eviction dialog that needs it. */
export class Access {
  /** @type {string | undefined} */
  #token = takeLinkedToken() ?? loadToken();
  #mayEvict = true;
  #onChange;
  /** @type {{ row: NameRow, scope: string } | undefined} */
  #pendingEviction;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
    const input = /** @type {HTMLInputElement} */ (element("token"));
    // A browser does not reload the page for the link of a restarted server, which differs only in its fragment.
    addEventListener("hashchange", () => {
      const token = takeLinkedToken();
      if (token === undefined) return;
      this.#setToken(token);
      dialog("token-dialog").close();
    });
    element("token-open").addEventListener("click", () => this.promptForToken());
    element("token-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.#setToken(input.value.trim());
      input.value = "";
      dialog("token-dialog").close();
    });
    element("token-forget").addEventListener("click", () => {
      this.#setToken("");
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

  /** @param {string} [reason] */
  promptForToken(reason = "") {
    setText(element("token-why"), reason);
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
    this.#pendingEviction = { row, scope };
    setParts(element("evict-words"), [
      "Evict ",
      userText(row.name),
      " from ",
      userText(nodeName(row.node)),
      "?",
    ]);
    dialog("evict-dialog").showModal();
  }

  /** @param {string} token */
  #setToken(token) {
    this.#token = token === "" ? undefined : token;
    this.#mayEvict = true;
    saveToken(token);
    this.#onChange();
  }

  async #evict() {
    const eviction = this.#pendingEviction;
    if (eviction === undefined) return;
    const { row, scope } = eviction;
    const url = `v1/names/${encodeURIComponent(row.name)}?scope=${encodeURIComponent(scope)}`;
    try {
      const response = await fetch(url, {
        method: "DELETE",
        headers: { authorization: `Bearer ${this.#token}` },
      });
      if (response.ok) {
        setParts(element("said"), [userText(row.name), " was evicted."]);
        return;
      }
      const problem = await response.json().catch(() => ({}));
      if (response.status === 401 || response.status === 403) {
        this.#mayEvict = false;
        this.#onChange();
      }
      setParts(element("said"), [
        userText(row.name),
        " was not evicted: ",
        userText(problem.detail ?? response.statusText),
      ]);
    } catch (error) {
      setParts(element("said"), [userText(row.name), ` was not evicted: ${error}`]);
    }
  }
}

/** @param {string} id */
function dialog(id) {
  return /** @type {HTMLDialogElement} */ (element(id));
}

/** Moves the token from the address bar into storage, so that bookmarks, copied links and screenshots do not have it. */
function takeLinkedToken() {
  if (!location.hash.startsWith(TOKEN_FRAGMENT)) return undefined;
  const token = location.hash.slice(TOKEN_FRAGMENT.length);
  history.replaceState(null, "", location.pathname + location.search);
  if (token === "") return undefined;
  saveToken(token);
  return token;
}

/** @param {string} token empty to forget it */
function saveToken(token) {
  try {
    if (token === "") sessionStorage.removeItem(TOKEN_STORAGE_KEY);
    else sessionStorage.setItem(TOKEN_STORAGE_KEY, token);
  } catch {
    // Storage is unavailable, as in a private window. The token then lasts until the page is reloaded.
  }
}

function loadToken() {
  try {
    return sessionStorage.getItem(TOKEN_STORAGE_KEY) ?? undefined;
  } catch {
    // Storage is unavailable, so there is no saved token.
    return undefined;
  }
}
