import { formatDuration, formatJson, formatList, pluralize, toPlainText } from "../text/format.js";
import { escapeInvisible, nodeName, truncate } from "../text/safe-text.js";
import { createElement, element, isInUse, keysInUse, reconcile, setText } from "../views/dom.js";
import { labelOfStrictName, SINGLETON_PREFIX } from "./internal-names.js";
import { topMatches } from "./search.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {import("./model.js").NameRow} NameRow
 * @typedef {import("./model.js").StrictRow} StrictRow
 *
 * @typedef {NameRow | StrictRow} Row
 * @typedef {{ text: string, nodeMs: number, canEvict: boolean, evict: (row: NameRow) => void }} DirectoryOptions
 */

/** Maximum rows displayed. Users can find the others by searching. */
const MAX_NAMES = 200;
export const NAME_CHARS = 120;
const HOLDER_CHARS = 50;
const META_CHARS = 64;
const META_OPEN_CHARS = 20_000;

/**
 * @param {Model} model
 * @param {DirectoryOptions} options
 */
export function drawNames(model, { canEvict, evict, nodeMs, text }) {
  element("names").classList.toggle("evicting", canEvict);
  /** @type {{ id: string, noteId: string, noun: string, rows: Row[], onEvict?: typeof evict }[]} */
  const cards = [
    { id: "name", noteId: "names-note", noun: "name", rows: [...model.names.values()], onEvict: evict },
    { id: "strict", noteId: "strict-names-note", noun: "strict name", rows: [...model.strictRows()] },
  ];
  for (const { id, noteId, noun, onEvict, rows } of cards) {
    const card = element(`${id}-card`);
    const isPartial = card.querySelector(".stale-note:not([hidden])") !== null;
    // A card keeps its place once it is used, so that a short-lived lock does not make the page jump.
    if (rows.some(({ name }) => !model.groups.has(SINGLETON_PREFIX + name))) card.classList.add("used");
    card.hidden = rows.length === 0 && !card.matches(".used") && !isPartial;
    // A family has its own row, and its many names would push out all others.
    const listed =
      text !== "" || model.showsInternal ? rows : rows.filter(({ name }) => !isFamilyJob(model, name));
    const inUse = keysInUse(element(`${id}-rows`));
    const { count, first } = topMatches(listed, {
      text,
      textsOf: (row) => [row.name, labelOf(row), ...holdersOf(row).map(({ pid }) => pid)],
      isBefore: (a, b) => a.name < b.name,
      isKept: ({ name }) => inUse.has(name),
      limit: MAX_NAMES,
    });
    reconcile(
      element(`${id}-rows`),
      first,
      ({ name }) => name,
      (row) => createNameRow(row, onEvict),
      (rowElement, row) =>
        "holders" in row ? updateLockRow(rowElement, row, nodeMs) : updateNameRow(rowElement, row),
    );
    setText(element(`${id}-count`), rows.length.toLocaleString("en"));
    const showsAll = (rows.length > 0 || isPartial) && first.length === listed.length;
    const notes = showsAll ? [] : [formatCountNote(count, first.length, listed.length, noun)];
    if (listed.length < rows.length)
      notes.push(
        `Only a search lists the ${pluralize(rows.length - listed.length, "job")} of singleton families.`,
      );
    setText(element(noteId), notes.join(" "));
  }
}

/** @param {Row} row */
function labelOf(row) {
  return "holders" in row ? labelOfStrictName(row.name) : row.name;
}

/**
 * @param {Row} row
 * @returns {import("./model.js").Holder[]}
 */
function holdersOf(row) {
  return "holders" in row ? row.holders : [row];
}

/**
 * @param {Model} model
 * @param {string} name
 */
function isFamilyJob({ groups }, name) {
  const candidates = [...(groups.get(SINGLETON_PREFIX + name)?.values() ?? [])];
  return candidates.some(({ internal, meta }) => internal && "family" in Object(meta));
}

/**
 * @param {number} count
 * @param {number} shown
 * @param {number} total
 * @param {string} noun
 */
export function formatCountNote(count, shown, total, noun) {
  if (total === 0) return `There are no ${noun}s.`;
  if (count === 0) return `No ${noun} matches.`;
  if (count > shown)
    return `Showing the first ${shown} of ${pluralize(count, noun)}${count < total ? ` that match (${total.toLocaleString("en")} in total)` : ""}. Search to find others.`;
  return count < total
    ? `${pluralize(count, noun)} of ${total.toLocaleString("en")}`
    : pluralize(count, noun);
}

/** The data last rendered in each table row, to detect changes. @type {WeakMap<Element, Row>} */
const renderedRows = new WeakMap();

/**
 * @param {Row} row
 * @param {((row: NameRow) => void) | undefined} evict undefined for a strict name, whose last cell shows its token
 */
function createNameRow(row, evict) {
  const rowElement = createElement("tr");
  const bdi = createElement("bdi", "", truncate(escapeInvisible(labelOf(row)), NAME_CHARS));
  bdi.title = truncate(escapeInvisible(row.name), 600);
  const holder = createElement("td", "holder", createElement("bdi"), createElement("small"));
  const last = createElement("td", evict === undefined ? "token" : "act");
  if (evict !== undefined) {
    const button = createElement("button", "evict", "Evict");
    button.type = "button";
    button.addEventListener("click", () =>
      evict(/** @type {NameRow} */ (renderedRows.get(rowElement) ?? row)),
    );
    button.setAttribute("aria-label", `Evict ${truncate(escapeInvisible(row.name), NAME_CHARS)}`);
    last.append(button);
  }
  rowElement.append(createElement("td", "name", bdi), holder, createElement("td", "meta"), last);
  if (evict === undefined)
    holder.after(createElement("td", "usage", createElement("div"), createElement("div")));
  return rowElement;
}

/**
 * @param {HTMLTableRowElement} rowElement
 * @param {NameRow} row
 */
function updateNameRow(rowElement, row) {
  const previous = renderedRows.get(rowElement);
  if (previous === row) return;
  drawHolder(rowElement, row, nodeName(row.node), row.pid.slice(row.node.length));
  if (previous !== undefined) flash(rowElement);
}

/**
 * @param {HTMLTableRowElement} rowElement
 * @param {StrictRow} row
 * @param {number} nodeMs the time on the page's server, whose clock `heldSince` is by
 */
function updateLockRow(rowElement, row, nodeMs) {
  const { heldSince, holders, permits, summary, waiting, waitingAtLeast } = row;
  const [, , usage, , token] = rowElement.children;
  const [held, queue] = usage?.children ?? [];
  if (held === undefined || queue === undefined || token === undefined) return;
  const [first] = holders;
  const age = heldSince === null ? "" : `for ${formatDuration(nodeMs - Date.parse(heldSince))}`;
  setText(held, age);
  const atLeast = waiting === null ? "at least " : "";
  const waiters = `${atLeast}${waitingAtLeast.toLocaleString("en")} waiting`;
  setText(queue, waitingAtLeast > 0 ? waiters : waiting === null ? "waiters unknown" : "");
  const previous = renderedRows.get(rowElement);
  if (previous === row) return;
  // The tokens of different permits say nothing about each other.
  setText(token, holders.length === 1 ? escapeInvisible(first?.token ?? "unknown") : "");
  const nodes = [...new Set(holders.map(({ node }) => nodeName(node)))].sort();
  if (first !== undefined && permits === null)
    drawHolder(rowElement, row, nodeName(first.node), first.pid.slice(first.node.length));
  else drawHolder(rowElement, row, `${summary} `, first ? `on ${toPlainText(formatList(nodes))}` : "");
  if (previous !== undefined && !isJsonEqual(holdersOf(previous)[0]?.pid, first?.pid)) flash(rowElement);
}

/**
 * @param {HTMLTableRowElement} rowElement
 * @param {Row} row
 * @param {string} label
 * @param {string} detail
 */
function drawHolder(rowElement, row, label, detail) {
  const previous = renderedRows.get(rowElement);
  renderedRows.set(rowElement, row);
  const holders = holdersOf(row);
  const [holder, meta] = rowElement.querySelectorAll(".holder, .meta");
  const [main, small] = holder?.children ?? [];
  if (main !== undefined) setText(main, truncate(escapeInvisible(label), HOLDER_CHARS));
  if (small !== undefined) setText(small, escapeInvisible(detail));
  if (holder instanceof HTMLElement) holder.title = holders.map(({ pid }) => escapeInvisible(pid)).join("\n");
  const isSame = previous !== undefined && isJsonEqual(holdersOf(previous)[0]?.meta, holders[0]?.meta);
  if (meta !== undefined && !isSame) setMeta(meta, holders[0]?.meta);
}

/** @param {HTMLElement} rowElement */
function flash(rowElement) {
  rowElement.classList.remove("changed");
  // Force a reflow without the class, so that the animation restarts.
  void rowElement.offsetWidth;
  rowElement.classList.add("changed");
}

/**
 * @param {unknown} a
 * @param {unknown} b
 */
export function isJsonEqual(a, b) {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

/**
 * Shows metadata. Long metadata can be opened, and is updated in place, so that it stays open and keeps the focus.
 *
 * @param {Element} cell
 * @param {unknown} meta
 */
export function setMeta(cell, meta) {
  const text = meta === null || meta === undefined ? "" : JSON.stringify(meta);
  const short = truncate(escapeInvisible(text.slice(0, 2 * META_CHARS)), META_CHARS);
  if (text.length <= META_CHARS && !isInUse(cell)) {
    cell.replaceChildren(...(text === "" ? [] : [createElement("code", "", short)]));
    return;
  }
  const details = cell.querySelector("details") ?? createElement("details");
  if (details.parentElement === null) {
    details.appendChild(createElement("summary")).append(createElement("code"), createElement("small"));
    details.append(createElement("pre"));
    cell.replaceChildren(details);
  }
  const [code, size, full] = details.querySelectorAll("code, small, pre");
  if (code === undefined || size === undefined || full === undefined) return;
  setText(code, short);
  setText(size, ` ${pluralize(text.length, "character")}`);
  // Render the full metadata lazily, because most rows are never expanded.
  const fill = () => setText(full, details.open ? formatJson(meta, META_OPEN_CHARS) : "");
  details.ontoggle = fill;
  fill();
}
