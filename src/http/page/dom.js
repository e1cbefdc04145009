/**
 * @typedef {import("./words.js").Part} Part
 */

const SVG = "http://www.w3.org/2000/svg";

/**
 * Returns the element with this id, and throws if it is missing.
 *
 * @param {string} id
 * @returns {HTMLElement}
 */
export function element(id) {
  const found = document.getElementById(id);
  if (found === null) throw new Error(`the page has no #${id}`);
  return found;
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} id
 * @param {string} [className]
 * @param {string} [text]
 * @returns {HTMLElementTagNameMap[T]}
 */
export function made(id, className = "", text = "") {
  const made = document.createElement(id);
  if (className !== "") made.className = className;
  if (text !== "") made.textContent = text;
  return made;
}

/**
 * @param {string} tag
 * @param {Readonly<Record<string, string | number>>} [attributes]
 */
export function drawn(tag, attributes = {}) {
  const made = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, String(value));
  return made;
}

/**
 * Sets the text only if it differs, to avoid needless layout and repeated screen reader announcements.
 *
 * @param {Element} of
 * @param {string} text
 */
export function setText(of, text) {
  if (of.textContent !== text) of.textContent = text;
}

/**
 * Renders a sentence. User-supplied names go in `<bdi>` elements, so that their text direction does not affect the rest.
 *
 * @param {Element} of
 * @param {readonly Part[]} parts
 */
export function setParts(of, parts) {
  const text = parts.map((part) => (typeof part === "string" ? part : part.said)).join("");
  if (of.textContent === text) return;
  of.replaceChildren(
    ...parts.map((part) => (typeof part === "string" ? part : made("bdi", "said", part.said))),
  );
}

/**
 * Reconciles the children with the items by key. Elements are reused, so that focus, selection and animations survive updates.
 *
 * @template T
 * @param {Element} parent
 * @param {readonly T[]} items
 * @param {(item: T) => string} keyOf
 * @param {(item: T) => Element} make
 * @param {(element: any, item: T) => void} update
 */
export function arrange(parent, items, keyOf, make, update) {
  const kept = keptBy.get(parent) ?? new Map();
  keptBy.set(parent, kept);
  const keys = new Set(items.map(keyOf));
  for (const [key, element] of kept) {
    if (keys.has(key)) continue;
    element.remove();
    kept.delete(key);
  }
  let place = parent.firstElementChild;
  for (const item of items) {
    const key = keyOf(item);
    const element = kept.get(key) ?? make(item);
    kept.set(key, element);
    if (place !== null && element === place) place = place.nextElementSibling;
    else parent.insertBefore(element, place);
    // Update after insertion, so that the element can be measured.
    update(element, item);
  }
}

/** @type {WeakMap<Element, Map<string, Element>>} */
const keptBy = new WeakMap();
