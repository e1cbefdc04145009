import { missingNodes } from "../model/health.js";
import {
  describeNodeDown,
  formatDuration,
  formatList,
  hasEnded,
  nonZero,
  toPlainText,
} from "../text/format.js";
import { escapeInvisible } from "../text/safe-text.js";
import { createSvgElement, element, reconcile, setText } from "./dom.js";
import { layout, MAX_DRAWN_NODES, zigzagPath } from "./layout.js";
import { drawNodeList, toggleNode } from "./node-list.js";

/**
 * @typedef {import("../model/model.js").Model} Model
 * @typedef {import("./layout.js").Point} Point
 *
 * @typedef {object} DiagramNode
 * @property {string} id
 * @property {string} name
 * @property {"self" | "up" | "suspect" | "down" | "left"} state
 * @property {string} title
 * @property {Point} at
 */

const STATE_ORDER = ["down", "suspect", "self", "up", "left"];
/** Minimum radius of this node's circle, so that it stands out among many nodes. */
const MIN_SELF_RADIUS = 9;

/**
 * Draws the nodes as a diagram, and as a more detailed list that screen readers can use.
 *
 * @param {Model} model
 * @param {number} nowMs the current time by the node's clock
 */
export function drawDiagram(model, nowMs) {
  const svg = element("picture");
  const width = Math.max(280, Math.round(svg.clientWidth));
  const height = Math.max(80, Math.round(svg.clientHeight));
  const nodes = nodesOf(model, nowMs);
  const self = nodes.find(({ state }) => state === "self");
  // A node that has ended stays in the reachable zone, because no partition separated it from this node.
  const reachable = nodes.filter(({ state }) => state === "up" || state === "suspect" || state === "left");
  const lost = nodes.filter(({ state }) => state === "down");
  const shownReachable = reachable.slice(0, MAX_DRAWN_NODES);
  const shownLost = lost.slice(0, MAX_DRAWN_NODES);
  const positions = layout(shownReachable.length, shownLost.length, width, height);
  svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
  if (self !== undefined) self.at = positions.self;
  for (const [index, node] of shownReachable.entries())
    node.at = positions.reachable.points[index] ?? node.at;
  for (const [index, node] of shownLost.entries()) node.at = positions.lost.points[index] ?? node.at;

  const divider = element("rift");
  divider.setAttribute("d", positions.divider === undefined ? "" : zigzagPath(positions.divider));
  title("heard-title", positions.reachableTitle, reachableTitle(reachable, lost.length > 0));
  title("lost-title", positions.lostTitle, lost.length === 0 ? "" : withOverflowCount("Not reachable", lost));
  reconcile(
    element("links"),
    shownReachable.filter(({ state }) => state !== "left"),
    ({ id }) => id,
    () => createSvgElement("line"),
    (line, { at, state }) => {
      line.setAttribute("class", `link ${state}`);
      for (const [name, value] of Object.entries({
        x1: positions.self.x,
        y1: positions.self.y,
        x2: at.x,
        y2: at.y,
      }))
        line.setAttribute(name, value.toFixed(1));
    },
  );
  const circles = [...shownReachable, ...shownLost, ...(self === undefined ? [] : [self])];
  reconcile(
    element("nodes"),
    circles,
    ({ id }) => id,
    createNode,
    (group, node) => updateNode(group, node, positions),
  );
  drawNodeList(nodes, model.workloads);
}

/**
 * @param {Model} model
 * @param {number} nowMs
 * @returns {DiagramNode[]} by state, then by name
 */
function nodesOf(model, nowMs) {
  const at = { x: 0, y: 0 };
  const up = model.shownNodes.map((node) => {
    const { members, names, strict } = model.holdings(node.id);
    const state = node.id === model.hello?.self ? /** @type {const} */ ("self") : node.state;
    const { clients = 0, objects = 0, serviceNames = [], services = 0 } = model.workloads.get(node.id) ?? {};
    const facts = [
      { self: "this node", suspect: "not answering", up: "" }[state],
      services === 0 ? "" : `serves ${toPlainText(formatList(serviceNames, 3, services))}`,
      ...nonZero({
        client: clients,
        object: objects,
        name: names,
        "strict name": strict,
        membership: members,
      }),
    ];
    return { id: node.id, name: node.name, state, title: facts.filter(Boolean).join(" · ") || "up", at };
  });
  const down = missingNodes(model, nowMs).map((row) => {
    const held = nonZero({ name: row.names, membership: row.members }).join(" and ");
    const since = formatDuration(nowMs - Date.parse(row.at));
    return {
      id: row.id,
      name: row.name,
      state: hasEnded(row) ? /** @type {const} */ ("left") : /** @type {const} */ ("down"),
      title: `${describeNodeDown(row)} ${since} ago${hasEnded(row) || held === "" ? "" : ` · ${held} removed`}`,
      at,
    };
  });
  const rank = (/** @type {DiagramNode} */ { state }) => STATE_ORDER.indexOf(state);
  return [...up, ...down].sort((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1));
}

/**
 * @param {DiagramNode[]} reachable
 * @param {boolean} isSplit
 */
function reachableTitle(reachable, isSplit) {
  return isSplit || reachable.length > MAX_DRAWN_NODES ? withOverflowCount("Reachable", reachable) : "";
}

/**
 * @param {string} text
 * @param {DiagramNode[]} nodes
 */
function withOverflowCount(text, nodes) {
  return nodes.length > MAX_DRAWN_NODES ? `${text}: ${nodes.length}` : text;
}

/**
 * @param {string} id
 * @param {Point} at
 * @param {string} text
 */
function title(id, { x, y }, text) {
  const target = element(id);
  target.setAttribute("x", String(x));
  target.setAttribute("y", String(y));
  setText(target, text);
}

/** @param {DiagramNode} node */
function createNode({ at, id }) {
  const group = createSvgElement("g");
  group.addEventListener("click", () => toggleNode(id));
  group.append(
    createSvgElement("circle", { class: "halo" }),
    createSvgElement("circle", { class: "body" }),
    createSvgElement("path", { class: "cross" }),
    createSvgElement("title"),
  );
  move(group, at);
  return group;
}

/**
 * @param {SVGGElement} group
 * @param {DiagramNode} node
 * @param {import("./layout.js").Layout} layout
 */
function updateNode(group, node, { reachable, lost }) {
  const { radius } = node.state === "down" ? lost : reachable;
  group.setAttribute("class", `node ${node.state}`);
  const size = node.state === "self" ? Math.max(MIN_SELF_RADIUS, radius * 1.25) : radius;
  const [halo, body, cross, title] = group.children;
  halo?.setAttribute("r", String(size + 4));
  body?.setAttribute("r", String(size));
  const arm = size * 0.36;
  cross?.setAttribute("d", `M${-arm},${-arm}L${arm},${arm}M${arm},${-arm}L${-arm},${arm}`);
  if (title !== undefined) setText(title, `${escapeInvisible(node.name)}: ${node.title}`);
  move(group, node.at);
}

/**
 * Positions an element with a CSS transform, which can be animated, unlike the SVG attribute.
 *
 * @param {SVGElement} target
 * @param {Point} to
 */
function move(target, { x, y }) {
  target.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
}
