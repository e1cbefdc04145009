import { arrange, drawn, element, setText } from "./dom.js";
import { LABEL_WIDTH, layout, MOST_DRAWN, torn } from "./layout.js";
import { shortened, visible } from "./safe-text.js";
import { missing } from "./situation.js";
import { counted, downWords, lasting } from "./words.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {import("./layout.js").Point} Point
 *
 * @typedef {object} Drawn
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
const MIDDLE = 18;

/**
 * Draws the nodes as a diagram, and as a more detailed list that screen readers can use.
 *
 * @param {Model} model
 * @param {number} nowMs the current time by the node's clock
 */
export function drawPicture(model, nowMs) {
  const svg = element("picture");
  const width = Math.max(280, Math.round(svg.clientWidth));
  const height = Math.max(220, Math.round(svg.clientHeight));
  const nodes = nodesOf(model, nowMs);
  const self = nodes.find(({ state }) => state === "self");
  // A node that left gracefully stays in the reachable zone, because no partition separated it from this node.
  const heard = nodes.filter(({ state }) => state === "up" || state === "suspect" || state === "left");
  const lost = nodes.filter(({ state }) => state === "down");
  const shownHeard = heard.slice(0, MOST_DRAWN);
  const shownLost = lost.slice(0, MOST_DRAWN);
  const places = layout(shownHeard.length, shownLost.length, width, height);
  svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
  if (self !== undefined) self.at = places.self;
  for (const [index, node] of shownHeard.entries()) node.at = places.heard.points[index] ?? node.at;
  for (const [index, node] of shownLost.entries()) node.at = places.lost.points[index] ?? node.at;

  const rift = element("rift");
  rift.setAttribute("d", places.rift === undefined ? "" : torn(places.rift));
  title("heard-title", places.heardTitle, heardTitle(heard, self, lost.length > 0));
  title("lost-title", places.lostTitle, lost.length === 0 ? "" : notDrawn("Not reachable", lost));
  arrange(
    element("links"),
    shownHeard.filter(({ state }) => state !== "left"),
    ({ id }) => id,
    () => drawn("line"),
    (line, { at, state }) => {
      line.setAttribute("class", `link ${state}`);
      for (const [name, value] of Object.entries({
        x1: places.self.x,
        y1: places.self.y,
        x2: at.x,
        y2: at.y,
      }))
        line.setAttribute(name, value.toFixed(1));
    },
  );
  const circles = [...shownHeard, ...shownLost, ...(self === undefined ? [] : [self])];
  arrange(
    element("nodes"),
    circles,
    ({ id }) => id,
    makeNode,
    (group, node) => updateNode(group, node, places),
  );
  drawList(nodes);
}

/**
 * @param {Model} model
 * @param {number} nowMs
 * @returns {Drawn[]} this node first, then by name
 */
function nodesOf(model, nowMs) {
  const at = { x: 0, y: 0 };
  const up = [...model.nodes.values()].map((node) => {
    const { members, names, strict } = model.holdings(node.id);
    const state = node.id === model.hello?.self ? /** @type {const} */ ("self") : node.state;
    const objects = model.objects.get(node.id) ?? 0;
    const named = names + strict;
    // If a node runs only objects, "0 names" would suggest that it is idle.
    const isAllObjects = named === 0 && objects > 0;
    const first = isAllObjects ? counted(objects, "object") : counted(named, "name");
    const second = counted(members, "membership");
    const held = [first, ...(isAllObjects || objects === 0 ? [] : [counted(objects, "object")]), second];
    const words = state === "self" ? "this node" : state === "suspect" ? "not answering" : "up";
    return {
      id: node.id,
      name: node.name,
      state,
      inside: (isAllObjects ? objects : named).toLocaleString("en"),
      below:
        state === "suspect"
          ? /** @type {const} */ (["not", "answering"])
          : /** @type {const} */ ([first, second]),
      title: `${words} · ${held.join(", ")}`,
      at,
    };
  });
  const down = missing(model, nowMs).map((row) => {
    const gone = `${counted(row.names, "name")}, ${counted(row.members, "membership")} gone`;
    const since = lasting(nowMs - Date.parse(row.at));
    const isLeft = row.reason.cause === "left";
    return {
      id: row.id,
      name: row.name,
      state: isLeft ? /** @type {const} */ ("left") : /** @type {const} */ ("down"),
      inside: "",
      below: isLeft
        ? /** @type {const} */ (["left", `${since} ago`])
        : /** @type {const} */ ([`−${counted(row.names, "name")}`, `−${counted(row.members, "membership")}`]),
      title: `${downWords(row.reason)} ${since} ago${isLeft ? "" : ` · ${gone}`}`,
      at,
    };
  });
  const rank = (/** @type {Drawn} */ { state }) => (state === "self" ? 0 : 1);
  return [...up, ...down].sort((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1));
}

/**
 * @param {Drawn[]} heard
 * @param {Drawn | undefined} self
 * @param {boolean} isSplit
 */
function heardTitle(heard, self, isSplit) {
  const who = `Reachable from ${shortened(visible(self?.name ?? ""), LABEL_CHARS)}`;
  return isSplit || heard.length > MOST_DRAWN ? notDrawn(who, heard) : "";
}

/**
 * @param {string} text
 * @param {Drawn[]} of
 */
function notDrawn(text, of) {
  return of.length > MOST_DRAWN ? `${text} (and ${of.length - MOST_DRAWN} more)` : text;
}

/**
 * @param {string} id
 * @param {Point} at
 * @param {string} text
 */
function title(id, { x, y }, text) {
  const of = element(id);
  of.setAttribute("x", String(x));
  of.setAttribute("y", String(y));
  setText(of, text);
}

/** @param {Drawn} node */
function makeNode({ at }) {
  const group = drawn("g");
  const mark = drawn("path", { class: "cross" });
  group.append(
    drawn("circle", { class: "halo" }),
    drawn("circle", { class: "body" }),
    mark,
    drawn("text", { class: "inside", dy: "0.35em" }),
    drawn("text", { class: "label" }),
    drawn("text", { class: "below" }),
    drawn("text", { class: "below" }),
    drawn("title"),
  );
  move(group, at);
  return group;
}

/**
 * @param {SVGGElement} group
 * @param {Drawn} node
 * @param {import("./layout.js").Layout} layout
 */
function updateNode(group, node, { heard, lost }) {
  const { isCounted, isLabelled, radius } = node.state === "down" ? lost : heard;
  group.setAttribute("class", `node ${node.state}`);
  const size = node.state === "self" ? Math.max(MIDDLE, radius * 1.25) : radius;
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
  write(label, isNamed ? shortened(visible(node.name), LABEL_CHARS) : "");
  write(below, isCounted ? node.below[0] : "");
  write(last, isCounted ? node.below[1] : "");
  if (title !== undefined) setText(title, `${visible(node.name)}: ${node.title}`);
  move(group, node.at);
}

/**
 * Sets a label's text, and squeezes it to `LABEL_WIDTH` if needed. Wide letters would otherwise be clipped at the edge.
 *
 * @param {Element | undefined} label
 * @param {string} text
 */
function write(label, text) {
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
 * @param {SVGElement} of
 * @param {Point} to
 */
function move(of, { x, y }) {
  of.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
}

/** @param {Drawn[]} nodes */
function drawList(nodes) {
  arrange(
    element("node-list"),
    nodes,
    ({ id }) => id,
    ({ id }) => {
      const item = document.createElement("li");
      const dot = document.createElement("span");
      dot.className = "dot";
      dot.setAttribute("aria-hidden", "true");
      const name = document.createElement("bdi");
      name.title = visible(id);
      item.append(dot, name, document.createElement("small"));
      return item;
    },
    (/** @type {HTMLElement} */ item, node) => {
      item.dataset["state"] = node.state;
      const [, name, words] = item.children;
      if (name !== undefined) setText(name, shortened(visible(node.name), 40));
      if (words !== undefined) setText(words, node.title);
    },
  );
}
