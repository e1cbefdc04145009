import { currentToken, requestJson, useToken } from "../network/api.js";
import { userText } from "../text/format.js";
import { escapeInvisible, nodeName } from "../text/safe-text.js";
import { element, setParts, setText } from "./dom.js";

/**
 * @typedef {import("../model/model.js").NameRow} NameRow
 */

const TOKEN_STORAGE_KEY = "rollcall.token";
const TOKEN_FRAGMENT = "#token=";
/** What a header can carry. Proxies such as nginx refuse one of more than 8 KiB. */
const SENDABLE_TOKEN = /^[\x21-\x7e]{0,8000}$/;
const UNSENDABLE =
  "This is not a token. A token has at most 8,000 ASCII characters, and no spaces. Check for curly quotes, and paste it again.";

/** Manages the access token from the server's link or from the user, kept while this tab is open, and the eviction dialog that needs it. */
export class Access {
  #mayEvict = true;
  #onChange;
  /** @type {{ row: NameRow, scope: string } | undefined} */
  #pendingEviction;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
    this.#accept(takeLinkedToken() ?? loadToken());
    const input = /** @type {HTMLInputElement} */ (element("token"));
    // A browser does not reload the page for the link of a restarted server, which differs only in its fragment.
    addEventListener("hashchange", () => {
      const token = takeLinkedToken();
      if (token !== undefined) this.#setToken(token);
    });
    element("token-open").addEventListener("click", () => this.promptForToken());
    element("token-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.#setToken(input.value.trim());
      input.value = "";
    });
    element("token-forget").addEventListener("click", () => this.#setToken(""));
    element("token-cancel").addEventListener("click", () => dialog("token-dialog").close());
    element("evict-cancel").addEventListener("click", () => dialog("evict-dialog").close());
    element("evict-form").addEventListener("submit", (event) => {
      event.preventDefault();
      dialog("evict-dialog").close();
      void this.#evict();
    });
  }

  /** True if there is a token and no eviction with it was rejected. Only a rejection reveals a token's permissions. */
  get canEvict() {
    return currentToken() !== undefined && this.#mayEvict;
  }

  /** @param {string} [reason] */
  promptForToken(reason = "") {
    setText(element("token-why"), reason);
    element("token-forget").hidden = currentToken() === undefined;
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
    setParts(element("evict-holder"), [userText(row.pid)]);
    dialog("evict-dialog").showModal();
  }

  /** @param {string} token */
  #setToken(token) {
    if (this.#accept(token)) this.#onChange();
  }

  /**
   * Uses the token, or asks for another if no request could carry it.
   *
   * @param {string} token empty to forget it
   */
  #accept(token) {
    if (!SENDABLE_TOKEN.test(token)) {
      this.promptForToken(UNSENDABLE);
      return false;
    }
    useToken(token === "" ? undefined : token);
    saveToken(token);
    this.#mayEvict = true;
    dialog("token-dialog").close();
    return true;
  }

  async #evict() {
    if (this.#pendingEviction === undefined) return;
    const { row, scope } = this.#pendingEviction;
    // With the pid, a holder that took the name while the dialog was open keeps it.
    const query = new URLSearchParams({ scope, pid: row.pid });
    const outcome = await requestJson(`v1/names/${encodeURIComponent(row.name)}?${query}`, {
      method: "DELETE",
    }).then(
      () => [" was evicted."],
      (/** @type {import("../network/api.js").ApiError} */ { message, status }) => {
        if (status === 401 || status === 403) {
          this.#mayEvict = false;
          this.#onChange();
        }
        const isRefused = status >= 400 && status < 500;
        return [isRefused ? " was not evicted: " : " may or may not be evicted: ", escapeInvisible(message)];
      },
    );
    setParts(element("said"), [userText(row.name), ...outcome]);
    element("said").scrollIntoView({ block: "nearest" });
  }
}

/** @param {string} id */
function dialog(id) {
  return /** @type {HTMLDialogElement} */ (element(id));
}

/** Takes the token out of the address bar, so that bookmarks, copied links and screenshots do not have it. */
function takeLinkedToken() {
  if (!location.hash.startsWith(TOKEN_FRAGMENT)) return undefined;
  const token = location.hash.slice(TOKEN_FRAGMENT.length);
  history.replaceState(null, "", location.pathname + location.search);
  return token === "" ? undefined : token;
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
    return sessionStorage.getItem(TOKEN_STORAGE_KEY) ?? "";
  } catch {
    // Storage is unavailable, so there is no saved token.
    return "";
  }
}
