import { createSvgElement, element, reconcile, setText } from "./dom.js";
import { describeNodeDown, formatDuration, pluralize } from "./format.js";
import { missingNodes } from "./health.js";
import { LABEL_WIDTH, layout, MAX_DRAWN_NODES, zigzagPath } from "./layout.js";
import { drawNodeList, toggleNode } from "./node-list.js";
import { escapeInvisible, truncate } from "./safe-text.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {import("./layout.js").Point} Point
 *
 * @typedef {object} DiagramNode
 * @property {string} id
 * @property {string} name
 * @property {"self" | "up" | "suspect" | "down" | "left"} state
 * @property {string} inside
 * @property {readonly [string, string]} below
 * @property {string} title
 * @property {Point} at
 */

const LABEL_CHARS = 13;
/** Minimum radius of this node's circle, so that it stands out among many nodes. */
const MIN_SELF_RADIUS = 18;

/**
 * Draws the nodes as a diagram, and as a more detailed list that screen readers can use.
 *
 * @param {Model} model
 * @param {number} nowMs the current time by the node's clock
 */
export function drawDiagram(model, nowMs) {
  const svg = element("picture");
  const width = Math.max(280, Math.round(svg.clientWidth));
  const height = Math.max(220, Math.round(svg.clientHeight));
  const nodes = nodesOf(model, nowMs);
  const self = nodes.find(({ state }) => state === "self");
  // A node that left gracefully stays in the reachable zone, because no partition separated it from this node.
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
  title("heard-title", positions.reachableTitle, reachableTitle(reachable, self, lost.length > 0));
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
  drawNodeList(nodes);
}

/**
 * @param {Model} model
 * @param {number} nowMs
 * @returns {DiagramNode[]} this node first, then by name
 */
function nodesOf(model, nowMs) {
  const at = { x: 0, y: 0 };
  const up = model.shownNodes.map((node) => {
    const { members, names, strict } = model.holdings(node.id);
    const state = node.id === model.hello?.self ? /** @type {const} */ ("self") : node.state;
    const objects = model.objects.get(node.id) ?? 0;
    const nameCount = names + strict;
    // If a node runs only objects, "0 names" would suggest that it is idle.
    const isAllObjects = nameCount === 0 && objects > 0;
    const first = isAllObjects ? pluralize(objects, "object") : pluralize(nameCount, "name");
    const second = pluralize(members, "membership");
    const held = [first, ...(isAllObjects || objects === 0 ? [] : [pluralize(objects, "object")]), second];
    const stateText = state === "self" ? "this node" : state === "suspect" ? "not answering" : "up";
    return {
      id: node.id,
      name: node.name,
      state,
      inside: (isAllObjects ? objects : nameCount).toLocaleString("en"),
      below:
        state === "suspect"
          ? /** @type {const} */ (["not", "answering"])
          : /** @type {const} */ ([first, second]),
      title: `${stateText} · ${held.join(", ")}`,
      at,
    };
  });
  const down = missingNodes(model, nowMs).map((row) => {
    const gone = `${pluralize(row.names, "name")}, ${pluralize(row.members, "membership")} gone`;
    const since = formatDuration(nowMs - Date.parse(row.at));
    const isLeft = row.reason.cause === "left";
    return {
      id: row.id,
      name: row.name,
      state: isLeft ? /** @type {const} */ ("left") : /** @type {const} */ ("down"),
      inside: "",
      below: isLeft
        ? /** @type {const} */ (["left", `${since} ago`])
        : /** @type {const} */ ([
            `−${pluralize(row.names, "name")}`,
            `−${pluralize(row.members, "membership")}`,
          ]),
      title: `${describeNodeDown(row.reason)} ${since} ago${isLeft ? "" : ` · ${gone}`}`,
      at,
    };
  });
  const rank = (/** @type {DiagramNode} */ { state }) => (state === "self" ? 0 : 1);
  return [...up, ...down].sort((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1));
}

/**
 * @param {DiagramNode[]} reachable
 * @param {DiagramNode | undefined} self
 * @param {boolean} isSplit
 */
function reachableTitle(reachable, self, isSplit) {
  const text = `Reachable from ${truncate(escapeInvisible(self?.name ?? ""), LABEL_CHARS)}`;
  return isSplit || reachable.length > MAX_DRAWN_NODES ? withOverflowCount(text, reachable) : "";
}

/**
 * @param {string} text
 * @param {DiagramNode[]} nodes
 */
function withOverflowCount(text, nodes) {
  return nodes.length > MAX_DRAWN_NODES ? `${text} (and ${nodes.length - MAX_DRAWN_NODES} more)` : text;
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
  const mark = createSvgElement("path", { class: "cross" });
  group.append(
    createSvgElement("circle", { class: "halo" }),
    createSvgElement("circle", { class: "body" }),
    mark,
    createSvgElement("text", { class: "inside", dy: "0.35em" }),
    createSvgElement("text", { class: "label" }),
    createSvgElement("text", { class: "below" }),
    createSvgElement("text", { class: "below" }),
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
  const { showsCounts, isLabelled, radius } = node.state === "down" ? lost : reachable;
  group.setAttribute("class", `node ${node.state}`);
  const size = node.state === "self" ? Math.max(MIN_SELF_RADIUS, radius * 1.25) : radius;
  const [halo, body, cross, inside, label, below, last, title] = group.children;
  halo?.setAttribute("r", String(size + 6));
  body?.setAttribute("r", String(size));
  const arm = size * 0.36;
  cross?.setAttribute("d", `M${-arm},${-arm}L${arm},${arm}M${arm},${-arm}L${-arm},${arm}`);
  const hasRoom = size >= 15;
  if (inside !== undefined) setText(inside, hasRoom ? node.inside : "");
  label?.setAttribute("y", String(size + 18));
  below?.setAttribute("y", String(size + 33));
  last?.setAttribute("y", String(size + 47));
  const isNamed = isLabelled || node.state === "self";
  setLabel(label, isNamed ? truncate(escapeInvisible(node.name), LABEL_CHARS) : "");
  setLabel(below, showsCounts ? node.below[0] : "");
  setLabel(last, showsCounts ? node.below[1] : "");
  if (title !== undefined) setText(title, `${escapeInvisible(node.name)}: ${node.title}`);
  move(group, node.at);
}

/**
 * Sets a label's text, and squeezes it to `LABEL_WIDTH` if needed. Wide letters would otherwise be clipped at the edge.
 *
 * @param {Element | undefined} label
 * @param {string} text
 */
function setLabel(label, text) {
  if (!(label instanceof SVGTextElement) || label.textContent === text) return;
  setText(label, text);
  label.removeAttribute("textLength");
  if (label.getComputedTextLength() <= LABEL_WIDTH) return;
  label.setAttribute("textLength", String(LABEL_WIDTH));
  label.setAttribute("lengthAdjust", "spacingAndGlyphs");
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
