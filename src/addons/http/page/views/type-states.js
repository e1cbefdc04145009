import { ApiError, currentToken, requestJson } from "../network/api.js";
import { formatJson, pluralize } from "../text/format.js";
import { escapeInvisible, truncate } from "../text/safe-text.js";
import { createElement, reconcile, setText } from "./dom.js";
import { OpenRows } from "./open-rows.js";

/* Shows an admin the stored keys and states of an object type. They are read only on request, because that costs the store work. */

/** @typedef {string | string[]} Key */

const KEYS_PER_STEP = 50;
/** A page may be short or empty although more follow. One step reads at most this many. */
const MAX_PAGES = 20;
const KEY_CHARS = 200;
const STATE_CHARS = 100_000;
const NEEDS_ADMIN = "Keys and states need an admin token. Enter it under Token, at the top of the page.";

/**
 * @param {HTMLElement} body
 * @param {string} type
 */
export function showStates(body, type) {
  const heading = createElement("b", "", "Keys and states");
  const row = new OpenRows().create(type, [heading], (inner) => showKeys(inner, type));
  body.append(createElement("ul", "states", row));
}

/** Closes all key lists, so that no state outlasts the token that read it. */
export function closeStates() {
  for (const details of document.querySelectorAll(".states > li > details")) details.removeAttribute("open");
}

/**
 * @param {HTMLElement} body
 * @param {string} type
 */
function showKeys(body, type) {
  const note = createElement("p", "quiet", NEEDS_ADMIN);
  note.role = "status";
  body.append(note);
  if (currentToken() === undefined) return;
  const prefix = createElement("input");
  prefix.placeholder = "Keys that start with…";
  prefix.setAttribute("aria-label", "Keys that start with");
  const form = createElement("form", "", prefix, createElement("button", "", "Find"));
  const list = createElement("ul", "keys");
  const more = createElement("button", "", "More keys");
  form.hidden = true;
  more.hidden = true;
  body.replaceChildren(form, list, note, more);
  const openKeys = new OpenRows();
  let listing = new KeyListing(type, "");
  const load = async () => {
    const current = listing;
    setText(note, "Reading the keys…");
    const failure = await current.readMore().then(() => undefined, describeError);
    if (current !== listing) return;
    const { exact, isComplete, keys, unreadable } = current;
    reconcile(
      list,
      [...keys].sort(([a], [b]) => (a === exact || (b !== exact && a < b) ? -1 : 1)),
      ([json]) => json,
      ([json, key]) => createKeyRow(openKeys, type, json, key),
    );
    if (failure === undefined) form.hidden = false;
    more.hidden = isComplete || form.hidden;
    const damaged =
      unreadable === 0 ? "" : `, and ${pluralize(unreadable, "damaged state")} without a readable key`;
    setText(note, failure ?? `${pluralize(keys.size, "key")}${isComplete ? "" : " so far"}${damaged}`);
  };
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    listing = new KeyListing(type, prefix.value);
    void load();
  });
  more.addEventListener("click", () => void load());
  void load();
}

/** The keys with one prefix, as far as they have been read. */
class KeyListing {
  /** By their JSON, because a store may list a key twice. @type {Map<string, Key>} */
  keys = new Map();
  unreadable = 0;
  isComplete = false;
  /** The JSON of the key that equals the prefix. @type {string | undefined} */
  exact;
  #type;
  #query = new URLSearchParams({ limit: String(KEYS_PER_STEP) });
  /** @type {Promise<void> | undefined} */
  #reading;

  /**
   * @param {string} type
   * @param {string} prefix
   */
  constructor(type, prefix) {
    this.#type = type;
    if (prefix === "") return;
    this.#query.set("prefix", prefix);
    this.exact = JSON.stringify(prefix);
  }

  readMore() {
    this.#reading ??= this.#read().finally(() => {
      this.#reading = undefined;
    });
    return this.#reading;
  }

  async #read() {
    const goal = this.keys.size + KEYS_PER_STEP;
    for (let pages = 0; pages < MAX_PAGES && this.keys.size < goal && !this.isComplete; pages += 1) {
      /** @type {{ keys: Key[], next?: string, unreadable?: string[] }} */
      const { keys, next, unreadable = [] } = await requestJson(statesUrl(this.#type, `?${this.#query}`));
      for (const key of keys) this.keys.set(JSON.stringify(key), key);
      this.unreadable += unreadable.length;
      this.isComplete = next === undefined;
      this.#query.set("after", next ?? "");
    }
    // A store lists keys in any order, so the exact match may be on a later page.
    if (this.exact === undefined || this.isComplete || this.keys.has(this.exact)) return;
    const found = await requestJson(statesUrl(this.#type, `/${encodeURIComponent(this.exact)}`)).catch(
      () => undefined,
    );
    if (found !== undefined) this.keys.set(this.exact, found.key);
  }
}

/**
 * @param {OpenRows} openKeys
 * @param {string} type
 * @param {string} keyJson addresses the key. As plain text, ".." would be a path, and '["a"]' an array
 * @param {Key} key
 */
function createKeyRow(openKeys, type, keyJson, key) {
  const text = typeof key === "string" ? key : keyJson;
  const name = createElement("bdi", "", truncate(escapeInvisible(text), KEY_CHARS));
  return openKeys.create(keyJson, [name], (body) => {
    const facts = createElement("small", "", "Reading the state…");
    const reload = createElement("button", "", "Reload");
    const json = createElement("pre");
    json.tabIndex = 0;
    body.append(createElement("p", "title", facts, reload), json);
    const load = async () => {
      try {
        const { alarmMs, state, version } = await requestJson(
          statesUrl(type, `/${encodeURIComponent(keyJson)}`),
        );
        const alarm =
          typeof alarmMs === "number" ? ` · alarm at ${new Date(alarmMs).toLocaleString("en-GB")}` : "";
        setText(facts, `version ${version}${alarm}`);
        setText(json, formatJson(state, STATE_CHARS));
      } catch (error) {
        setText(facts, describeError(error));
        setText(json, "");
      }
    };
    reload.addEventListener("click", () => void load());
    void load().then(() => body.scrollIntoView({ block: "nearest" }));
  });
}

/**
 * @param {string} type
 * @param {string} rest
 */
function statesUrl(type, rest) {
  return `v1/states/${encodeURIComponent(type)}${rest}`;
}

/** @param {unknown} error */
function describeError(error) {
  if (error instanceof ApiError && (error.status === 401 || error.status === 403)) return NEEDS_ADMIN;
  return escapeInvisible(error instanceof Error ? error.message : String(error));
}
