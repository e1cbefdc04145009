import { currentToken, useToken } from "../network/api.js";
import { dialog, element, setText } from "./dom.js";

const TOKEN_STORAGE_KEY = "rollcall.token";
const TOKEN_FRAGMENT = "#token=";
/** What a link, a header or a variable has before the token. A token has no spaces, and equals signs only at its end. */
const BEFORE_TOKEN = /^.*(?:bearer\s+|=(?=[^=]))/i;
/** What a header can carry. Proxies such as nginx refuse one of more than 8 KiB. */
const SENDABLE_TOKEN = /^[\x21-\x7e]{0,8000}$/;
const UNSENDABLE =
  "This is not a token. A token has at most 8,000 ASCII characters, and no spaces. Check for curly quotes, and paste it again.";
const UNKNOWN = "The server does not know this token. It may have restarted, and made a new one.";

/** Manages the access token from the server's link or from the user, kept while this tab is open. */
export class Access {
  #mayEvict = true;
  #onChange;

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
    element("token-open").addEventListener("click", () => this.#prompt());
    element("token-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.#setToken(input.value.trim().replace(BEFORE_TOKEN, ""));
      input.value = "";
    });
    element("token-forget").addEventListener("click", () => this.#setToken(""));
    element("token-cancel").addEventListener("click", () => dialog("token-dialog").close());
  }

  /** True if there is a token and no eviction with it was rejected. Only a rejection reveals a token's permissions. */
  get canEvict() {
    return currentToken() !== undefined && this.#mayEvict;
  }

  /** Stops offering evictions with this token. */
  denyEviction() {
    this.#mayEvict = false;
    this.#onChange();
  }

  /** Asks for a token after the server has answered 401. Its own explanation is written for API clients. */
  promptAfterRefusal() {
    this.#prompt(currentToken() === undefined ? "This page needs a token." : UNKNOWN);
  }

  /** @param {string} [reason] */
  #prompt(reason = "") {
    setText(element("token-why"), reason);
    element("token-forget").hidden = currentToken() === undefined;
    if (!dialog("token-dialog").open) dialog("token-dialog").showModal();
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
      this.#prompt(UNSENDABLE);
      return false;
    }
    useToken(token === "" ? undefined : token);
    saveToken(token);
    this.#mayEvict = true;
    dialog("token-dialog").close();
    return true;
  }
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
