import { formatCountNote, isJsonEqual, NAME_CHARS, setMeta } from "../model/directory.js";
import { topMatches } from "../model/search.js";
import { pluralize } from "../text/format.js";
import { escapeInvisible, nodeName, truncate } from "../text/safe-text.js";
import { createDecoration, createElement, element, keysInUse, reconcile, setText } from "./dom.js";
import { OpenRows, partsOfRow } from "./open-rows.js";

/**
 * @typedef {import("../model/model.js").Model} Model
 * @typedef {import("../model/model.js").MemberRow} MemberRow
 * @typedef {{ group: string, members: Map<string, MemberRow> }} Group
 */

const MAX_GROUPS = 60;
const MAX_NODES = 6;
const MAX_MEMBERS = 100;

const openGroups = new OpenRows();
/** The member last rendered in each list item, to detect changes. @type {WeakMap<Element, MemberRow>} */
const renderedMembers = new WeakMap();

/**
 * @param {Model} model
 * @param {string} text the search
 */
export function drawGroups(model, text) {
  /** @type {Group[]} */
  const groups = [];
  for (const [group, members] of model.groups)
    if (model.showsInternal || model.programGroups.has(group)) groups.push({ group, members });
  const card = element("group-card");
  if (model.programGroups.size > 0) card.classList.add("used");
  card.hidden = groups.length === 0 && !card.classList.contains("used");
  const inUse = keysInUse(element("group-rows"));
  const { count, first } = topMatches(groups, {
    text,
    textsOf: ({ group }) => [group],
    isBefore: (a, b) =>
      a.members.size > b.members.size || (a.members.size === b.members.size && a.group < b.group),
    isKept: ({ group }) => inUse.has(group),
    limit: MAX_GROUPS,
  });
  const largest = Math.max(1, ...first.map(({ members }) => members.size));
  reconcile(
    element("group-rows"),
    first,
    ({ group }) => group,
    ({ group }) => createGroupRow(model, group),
    (item, { members }) => {
      const { body, heading } = partsOfRow(item);
      const [, size, bar, nodes] = heading;
      if (size !== undefined) setText(size, members.size.toLocaleString("en"));
      const fill = bar?.firstElementChild;
      if (fill instanceof HTMLElement) fill.style.transform = `scaleX(${members.size / largest})`;
      if (nodes !== undefined) setText(nodes, formatNodeCounts(members));
      if (body !== undefined) drawMembers(body, members);
    },
  );
  const { groups: hidden } = model.hidden;
  const note = formatCountNote(count, first.length, groups.length, "group");
  setText(
    element("groups-note"),
    hidden === 0 ? note : `${note} (${hidden.toLocaleString("en")} internal hidden)`,
  );
}

/**
 * @param {Model} model
 * @param {string} group
 */
function createGroupRow(model, group) {
  const name = createElement("bdi", "", truncate(escapeInvisible(group), NAME_CHARS));
  name.title = truncate(escapeInvisible(group), 600);
  const bar = createDecoration("bar", createElement("span"));
  return openGroups.create(group, [name, createElement("b"), bar, createElement("small")], (body) => {
    const filter = createElement("input");
    filter.placeholder = "Filter by node or pid";
    filter.setAttribute("aria-label", "Filter the members by node or pid");
    const draw = () => drawMembers(body, model.groups.get(group) ?? new Map());
    filter.addEventListener("input", draw);
    body.append(filter, createElement("ul", "members"), createElement("p", "quiet"));
    draw();
  });
}

/**
 * @param {HTMLElement} body
 * @param {Map<string, MemberRow>} members
 */
function drawMembers(body, members) {
  const [filter, list, note] = body.children;
  if (!(filter instanceof HTMLInputElement) || list === undefined || note === undefined) return;
  const text = filter.value.trim();
  filter.hidden = members.size <= MAX_MEMBERS && text === "" && filter !== document.activeElement;
  const inUse = keysInUse(list);
  const { count, first } = topMatches(members.values(), {
    text,
    textsOf: ({ node, pid }) => [pid, nodeName(node)],
    // Serial numbers have no leading zeros, so the shorter one is the older process.
    isBefore: (a, b) =>
      a.node !== b.node
        ? a.node < b.node
        : a.pid.length !== b.pid.length
          ? a.pid.length < b.pid.length
          : a.pid < b.pid,
    isKept: ({ pid }) => inUse.has(pid),
    limit: MAX_MEMBERS,
  });
  reconcile(list, first, ({ pid }) => pid, createMember, updateMember);
  setText(note, formatCountNote(count, first.length, members.size, "member"));
}

/** @param {MemberRow} member */
function createMember({ node, pid }) {
  const name = createElement("bdi", "", truncate(nodeName(node), 40));
  const holder = createElement(
    "span",
    "",
    name,
    createElement("small", "", pid.slice(nodeName(node).length)),
  );
  return createElement("li", "", holder, createElement("small"), createElement("div", "meta"));
}

/**
 * @param {Element} item
 * @param {MemberRow} member
 */
function updateMember(item, member) {
  const previous = renderedMembers.get(item);
  if (previous === member) return;
  renderedMembers.set(item, member);
  const [, joins, meta] = item.children;
  if (joins !== undefined) setText(joins, member.joins > 1 ? `joined ${member.joins} times` : "");
  if (meta !== undefined && !(previous !== undefined && isJsonEqual(previous.meta, member.meta)))
    setMeta(meta, member.meta);
}

/** @param {Map<string, MemberRow>} members */
function formatNodeCounts(members) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { node } of members.values()) counts.set(node, (counts.get(node) ?? 0) + 1);
  const sorted = [...counts].sort(([a, countA], [b, countB]) => countB - countA || (a < b ? -1 : 1));
  const shown = sorted
    .slice(0, MAX_NODES)
    .map(([node, count]) => `${count} on ${truncate(escapeInvisible(nodeName(node)), 60)}`);
  const rest = sorted.length - shown.length;
  return [...shown, ...(rest > 0 ? [pluralize(rest, "more node")] : [])].join(" · ");
}
