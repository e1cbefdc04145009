import { createElement, element, reconcile, setText } from "./dom.js";
import { pluralize } from "./format.js";
import { escapeInvisible, nodeName, truncate } from "./safe-text.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {import("./model.js").NameRow} NameRow
 * @typedef {import("./model.js").StrictRow} StrictRow
 * @typedef {import("./model.js").MemberRow} MemberRow
 *
 * @typedef {{ kind: "AP", row: NameRow } | { kind: "CP", row: StrictRow }} NameItem
 * @typedef {{ group: string, members: Map<string, MemberRow> }} Group
 * @typedef {{ text: string, kind: string, canEvict: boolean, evict: (row: NameRow) => void }} DirectoryOptions
 */

/** Maximum rows displayed. Users can find the others by searching. */
const MAX_NAMES = 200;
const MAX_GROUPS = 60;
const MAX_NODES = 6;
const NAME_CHARS = 120;
const META_CHARS = 64;
const META_OPEN_CHARS = 20_000;

/**
 * Returns the first `limit` matching items in sort order, and the total number of matches.
 *
 * @template T
 * @param {Iterable<T>} items
 * @param {(item: T) => boolean} matches
 * @param {(a: T, b: T) => boolean} isBefore
 * @param {number} limit
 * @returns {{ first: T[], count: number }}
 */
export function topMatches(items, matches, isBefore, limit) {
  /** @type {T[]} */
  const first = [];
  let count = 0;
  for (const item of items) {
    if (!matches(item)) continue;
    count += 1;
    const last = first[limit - 1];
    if (last !== undefined && !isBefore(item, last)) continue;
    let low = 0;
    let high = first.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = first[middle];
      if (other !== undefined && isBefore(item, other)) high = middle;
      else low = middle + 1;
    }
    first.splice(low, 0, item);
    if (first.length > limit) first.pop();
  }
  return { first, count };
}

/**
 * @param {Model} model
 * @param {DirectoryOptions} options
 */
export function drawDirectory(model, options) {
  drawNames(model, options);
  drawGroups(model, options);
}

/**
 * @param {Model} model
 * @param {DirectoryOptions} options
 */
function drawNames(model, { canEvict, evict, kind, text }) {
  const needle = text.toLowerCase();
  const matches = (/** @type {NameItem} */ { row }) =>
    needle === "" || containsText(row.name, needle) || containsText(row.pid, needle);
  const { count, first } = topMatches(
    nameItems(model, kind),
    matches,
    (a, b) => a.row.name < b.row.name || (a.row.name === b.row.name && a.kind < b.kind),
    MAX_NAMES,
  );
  element("names").classList.toggle("evicting", canEvict);
  reconcile(
    element("name-rows"),
    first,
    (item) => `${item.kind} ${item.row.name}`,
    (item) => createNameRow(item, evict),
    (/** @type {HTMLTableRowElement} */ row, item) => updateNameRow(row, item, canEvict),
  );
  setText(
    element("names-note"),
    formatCountNote(count, first.length, model.names.size + model.strict.size, "name"),
  );
}

/**
 * @param {Model} model
 * @param {string} kind
 * @returns {Generator<NameItem>}
 */
function* nameItems(model, kind) {
  if (kind !== "CP") for (const row of model.names.values()) yield { kind: "AP", row };
  if (kind !== "AP") for (const row of model.strict.values()) yield { kind: "CP", row };
}

/**
 * @param {string} text
 * @param {string} needle in lower case
 */
function containsText(text, needle) {
  return text.toLowerCase().includes(needle);
}

/**
 * @param {number} count
 * @param {number} shown
 * @param {number} total
 * @param {string} noun
 */
function formatCountNote(count, shown, total, noun) {
  if (total === 0) return `There are no ${noun}s.`;
  if (count === 0) return `None of ${pluralize(total, noun)} matches.`;
  if (count > shown)
    return `Showing the first ${shown} of ${pluralize(count, noun)}${count < total ? ` that match (${total.toLocaleString("en")} in total)` : ""}. Search to find others.`;
  return count < total
    ? `${pluralize(count, noun)} of ${total.toLocaleString("en")}`
    : pluralize(count, noun);
}

/** The data last rendered in each table row, to detect changes. @type {WeakMap<Element, NameRow>} */
const renderedRows = new WeakMap();

/**
 * @param {NameItem} item
 * @param {(row: NameRow) => void} evict
 */
function createNameRow({ kind, row }, evict) {
  const rowElement = createElement("tr");
  const name = createElement("td", "name");
  const bdi = createElement("bdi", "", truncate(escapeInvisible(row.name), NAME_CHARS));
  bdi.title = truncate(escapeInvisible(row.name), 600);
  name.append(bdi);
  const kindCell = createElement("td", "kind");
  kindCell.append(
    createElement("span", `badge ${kind.toLowerCase()}`, kind),
    createElement("small", "token"),
  );
  const holder = createElement("td", "holder");
  holder.append(createElement("bdi"), createElement("small"));
  const actions = createElement("td", "act");
  if (kind === "AP") {
    const button = createElement("button", "evict", "Evict");
    button.type = "button";
    button.addEventListener("click", () => evict(renderedRows.get(rowElement) ?? row));
    button.setAttribute("aria-label", `Evict ${truncate(escapeInvisible(row.name), NAME_CHARS)}`);
    actions.append(button);
  }
  rowElement.append(name, kindCell, holder, createElement("td", "meta"), actions);
  return rowElement;
}

/**
 * @param {HTMLTableRowElement} rowElement
 * @param {NameItem} item
 * @param {boolean} canEvict
 */
function updateNameRow(rowElement, { kind, row }, canEvict) {
  const [, kindCell, holder, meta, actions] = rowElement.children;
  if (actions instanceof HTMLElement) actions.hidden = !canEvict;
  const previous = renderedRows.get(rowElement);
  if (previous === row) return;
  renderedRows.set(rowElement, row);
  const token = kindCell?.children[1];
  if (token !== undefined) setText(token, kind === "CP" ? `token ${escapeInvisible(row.token)}` : "");
  const [node, pid] = holder?.children ?? [];
  if (node !== undefined) setText(node, truncate(escapeInvisible(nodeName(row.node)), 40));
  if (pid !== undefined) setText(pid, escapeInvisible(row.pid.slice(row.pid.lastIndexOf("/"))));
  if (holder instanceof HTMLElement) holder.title = escapeInvisible(row.pid);
  if (meta !== undefined && !(previous !== undefined && isJsonEqual(previous.meta, row.meta)))
    setMeta(meta, row.meta);
  if (previous !== undefined) {
    rowElement.classList.remove("changed");
    // Force a reflow without the class, so that the animation restarts.
    void rowElement.offsetWidth;
    rowElement.classList.add("changed");
  }
}

/**
 * @param {unknown} a
 * @param {unknown} b
 */
function isJsonEqual(a, b) {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

/**
 * @param {Element} cell
 * @param {unknown} meta
 */
function setMeta(cell, meta) {
  if (meta === null || meta === undefined) {
    cell.replaceChildren();
    return;
  }
  const text = JSON.stringify(meta);
  const short = truncate(escapeInvisible(text.slice(0, 2 * META_CHARS)), META_CHARS);
  if (text.length <= META_CHARS) {
    cell.replaceChildren(createElement("code", "", short));
    return;
  }
  const details = createElement("details");
  const summary = createElement("summary");
  summary.append(
    createElement("code", "", short),
    createElement("small", "", ` ${pluralize(text.length, "character")}`),
  );
  details.append(summary);
  // Render the full metadata lazily, because most rows are never expanded.
  details.addEventListener("toggle", () => {
    if (!details.open || details.children.length > 1) return;
    details.append(
      createElement(
        "pre",
        "",
        truncate(escapeInvisible(JSON.stringify(meta, null, 2)).replaceAll("\\u{a}", "\n"), META_OPEN_CHARS),
      ),
    );
  });
  cell.replaceChildren(details);
}

/**
 * @param {Model} model
 * @param {DirectoryOptions} options
 */
function drawGroups(model, { text }) {
  const needle = text.toLowerCase();
  /** @type {Group[]} */
  const groups = Array.from(model.groups, ([group, members]) => ({ group, members }));
  const { count, first } = topMatches(
    groups,
    ({ group }) => needle === "" || containsText(group, needle),
    (a, b) => a.members.size > b.members.size || (a.members.size === b.members.size && a.group < b.group),
    MAX_GROUPS,
  );
  const largest = Math.max(1, first[0]?.members.size ?? 1);
  reconcile(
    element("group-rows"),
    first,
    ({ group }) => group,
    ({ group }) => {
      const rowElement = createElement("li");
      const name = createElement("bdi", "", truncate(escapeInvisible(group), NAME_CHARS));
      name.title = truncate(escapeInvisible(group), 600);
      const bar = createElement("span", "bar");
      bar.setAttribute("aria-hidden", "true");
      bar.append(createElement("span"));
      rowElement.append(name, createElement("b"), bar, createElement("small"));
      return rowElement;
    },
    (/** @type {HTMLElement} */ rowElement, { members }) => {
      const [, size, bar, nodes] = rowElement.children;
      if (size !== undefined) setText(size, members.size.toLocaleString("en"));
      const fill = bar?.firstElementChild;
      if (fill instanceof HTMLElement) fill.style.transform = `scaleX(${members.size / largest})`;
      if (nodes !== undefined) setText(nodes, formatNodeCounts(members));
    },
  );
  setText(element("groups-note"), formatCountNote(count, first.length, groups.length, "group"));
}

/** @param {Map<string, MemberRow>} members */
function formatNodeCounts(members) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { node } of members.values()) counts.set(node, (counts.get(node) ?? 0) + 1);
  const sorted = [...counts].sort(([a, countA], [b, countB]) => countB - countA || (a < b ? -1 : 1));
  const shown = sorted
    .slice(0, MAX_NODES)
    .map(([node, count]) => `${truncate(escapeInvisible(nodeName(node)), 24)} ${count}`);
  const rest = sorted.length - shown.length;
  return [...shown, ...(rest > 0 ? [pluralize(rest, "more node")] : [])].join(" · ");
}
