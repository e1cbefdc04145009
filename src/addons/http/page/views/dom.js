import { toPlainText } from "../text/format.js";

const SVG_NAMESPACE = "http://www.w3.org/2000/svg";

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

/** @param {string} id */
export function dialog(id) {
  return /** @type {HTMLDialogElement} */ (element(id));
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {string} [className]
 * @param {(Node | string)[]} children a string becomes text, never markup
 * @returns {HTMLElementTagNameMap[T]}
 */
export function createElement(tag, className = "", ...children) {
  const created = document.createElement(tag);
  if (className !== "") created.className = className;
  created.append(...children);
  return created;
}

/**
 * Creates an element that screen readers skip.
 *
 * @param {string} className
 * @param {(Node | string)[]} children
 */
export function createDecoration(className, ...children) {
  const created = createElement("span", className, ...children);
  created.setAttribute("aria-hidden", "true");
  return created;
}

/**
 * @param {string} tag
 * @param {Readonly<Record<string, string | number>>} [attributes]
 */
export function createSvgElement(tag, attributes = {}) {
  const created = document.createElementNS(SVG_NAMESPACE, tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, String(value));
  return created;
}

/**
 * Sets the text only if it differs, to avoid needless layout and repeated screen reader announcements.
 *
 * @param {Element} target
 * @param {string} text
 */
export function setText(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

/**
 * Renders a sentence. User-supplied names go in `<bdi>` elements, so that their text direction does not affect the rest.
 *
 * @param {Element} target
 * @param {readonly import("../text/format.js").Part[]} parts
 */
export function setParts(target, parts) {
  if (target.textContent === toPlainText(parts)) return;
  target.replaceChildren(
    ...parts.map((part) => (typeof part === "string" ? part : createElement("bdi", "said", part.userText))),
  );
}

/**
 * Reconciles the children with the items by key. Elements are reused, so that focus, selection and animations survive updates.
 *
 * @template T
 * @param {Element} parent
 * @param {readonly T[]} items
 * @param {(item: T) => string} keyOf
 * @param {(item: T) => Element} create
 * @param {(element: any, item: T) => void} [update]
 */
export function reconcile(parent, items, keyOf, create, update) {
  const children = childrenByParent.get(parent) ?? new Map();
  childrenByParent.set(parent, children);
  const keys = new Set(items.map(keyOf));
  for (const [key, element] of children) {
    if (keys.has(key)) continue;
    element.remove();
    children.delete(key);
  }
  let cursor = parent.firstElementChild;
  for (const item of items) {
    const key = keyOf(item);
    const element = children.get(key) ?? create(item);
    children.set(key, element);
    // A move would take the focus out of an element, and reset its scrolling. So the others move around it.
    if (element === cursor || element.contains(document.activeElement)) cursor = element.nextElementSibling;
    else parent.insertBefore(element, cursor);
    // Update after insertion, so that the element can be measured.
    update?.(element, item);
  }
}

/**
 * True if the user has opened or focused something in this element.
 *
 * @param {Element} target
 */
export function isInUse(target) {
  return target.contains(document.activeElement) || target.querySelector("details[open]") !== null;
}

/**
 * Returns the keys of the children in use, which a list must keep when other rows push them beyond its limit.
 *
 * @param {Element} parent
 */
export function keysInUse(parent) {
  return new Set(
    [...(childrenByParent.get(parent) ?? [])].flatMap(([key, child]) => (isInUse(child) ? key : [])),
  );
}

/** @type {Readonly<Record<"AP" | "CP", string>>} */
const KINDS = {
  AP: "Available: keeps working in a network split, when each side may have its own holder",
  CP: "Strict: at most one holder, and unavailable without a majority of the lease servers",
};

/**
 * @param {HTMLElement} badge
 * @param {"AP" | "CP"} kind
 */
export function setBadge(badge, kind) {
  badge.className = `badge ${kind.toLowerCase()}`;
  badge.title = KINDS[kind];
  setText(badge, kind);
}

/** @type {WeakMap<Element, Map<string, Element>>} */
const childrenByParent = new WeakMap();
