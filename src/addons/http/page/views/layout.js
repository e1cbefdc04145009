/*
 * Positions the nodes in the diagram: this node in the middle of the reachable nodes, and the lost nodes across a dividing line
 * (the divider). Nodes have no labels, because the list below the diagram names them.
 */

/**
 * @typedef {{ x: number, y: number }} Point
 * @typedef {{ x: number, y: number, width: number, height: number }} Box
 *
 * The positions of a zone's nodes.
 * @typedef {{ points: Point[], radius: number }} Zone
 *
 * @typedef {object} Layout
 * @property {Point} self
 * @property {Zone} reachable
 * @property {Zone} lost
 * @property {{ from: Point, to: Point } | undefined} divider
 * @property {Point} reachableTitle
 * @property {Point} lostTitle
 */

/** Maximum nodes drawn per zone. More would be indistinguishable dots, so the rest are only counted. */
export const MAX_DRAWN_NODES = 48;
const RADIUS = { min: 3, max: 9 };
const MARGIN = 12;
const TITLE_HEIGHT = 18;
/** Number of points sampled on the curve that nodes are placed on. */
const CURVE_SAMPLES = 720;

/**
 * @param {number} reachable number of reachable nodes, excluding this node
 * @param {number} lost
 * @param {number} width
 * @param {number} height
 * @returns {Layout}
 */
export function layout(reachable, lost, width, height) {
  // Divide the space by the number of nodes, but leave the lost nodes enough to be visible.
  const share = lost === 0 ? 1 : Math.min(0.66, Math.max(0.5, (reachable + 1) / (reachable + 1 + lost)));
  const y = lost > 0 || reachable >= MAX_DRAWN_NODES ? TITLE_HEIGHT : 0;
  const reachableBox = { x: 0, y, width: width * share, height: height - y };
  const lostBox = { ...reachableBox, x: reachableBox.width, width: width - reachableBox.width };
  const divider = { from: { x: lostBox.x, y: 8 }, to: { x: lostBox.x, y: height - 8 } };
  return {
    ...ring(reachableBox, reachable),
    lost: grid(lostBox, lost),
    divider: lost === 0 ? undefined : divider,
    reachableTitle: { x: reachableBox.x + 16, y: TITLE_HEIGHT },
    lostTitle: { x: lostBox.x + 16, y: TITLE_HEIGHT },
  };
}

/**
 * Places the reachable nodes in a ring around this node, as far apart as the box allows.
 *
 * @param {Box} box
 * @param {number} count
 * @returns {{ self: Point, reachable: Zone }}
 */
function ring(box, count) {
  const self = { x: box.x + box.width / 2, y: box.y + box.height / 2 };
  // Width plus height approximates half the curve's length, whatever its shape.
  const space = (box.width + box.height) / Math.max(1, count);
  const radius = Math.min(RADIUS.max, Math.max(RADIUS.min, space * 0.28));
  const radiusX = Math.min(140, box.width / 2 - 2 * MARGIN - radius);
  const radiusY = box.height / 2 - MARGIN - radius;
  // The box is flat, so there is little room directly above and below the center.
  const offset = count % 4 === 0 ? 0.5 : 0;
  const curve = evenlySpacedPoints(Math.max(1, count), offset, (angle) => ({
    x: self.x + radiusX * towardsEdge(Math.cos(angle)),
    y: self.y + radiusY * towardsEdge(Math.sin(angle)),
  }));
  return { self, reachable: { points: curve.slice(0, count), radius } };
}

/**
 * Places the lost nodes in a grid without links, because this node cannot know which of them reach each other.
 *
 * @param {Box} box
 * @param {number} count
 * @returns {Zone}
 */
function grid(box, count) {
  const width = box.width - 24;
  const height = box.height - 2 * MARGIN;
  let columns = 1;
  let best = 0;
  for (let candidate = 1; candidate <= count; candidate += 1) {
    const cellSize = Math.min(width / candidate / 1.2, height / Math.ceil(count / candidate));
    if (cellSize <= best) continue;
    best = cellSize;
    columns = candidate;
  }
  const rows = Math.max(1, Math.ceil(count / columns));
  const cell = { width: width / columns, height: height / rows };
  const room = Math.min(cell.width, cell.height);
  const radius = Math.min(RADIUS.max, Math.max(RADIUS.min, room * 0.4));
  const points = Array.from({ length: count }, (_, index) => {
    const row = Math.floor(index / columns);
    // Center the last row, which may be shorter.
    const inRow = row === rows - 1 ? count - row * columns : columns;
    const x = box.x + box.width / 2 + ((index % columns) - (inRow - 1) / 2) * cell.width;
    const y = box.y + MARGIN + (row + 0.5) * cell.height;
    return { x, y };
  });
  return { points, radius };
}

/**
 * Returns points at equal distances along a closed curve. Equal angles would crowd them where the curve bends.
 *
 * @param {number} count
 * @param {number} offset offset of the first point, as a fraction of the distance between two points
 * @param {(angle: number) => Point} curve
 * @returns {Point[]}
 */
function evenlySpacedPoints(count, offset, curve) {
  const points = Array.from({ length: CURVE_SAMPLES + 1 }, (_, step) =>
    curve(Math.PI + (2 * Math.PI * step) / CURVE_SAMPLES),
  );
  const distances = [0];
  for (const [step, { x, y }] of points.slice(1).entries()) {
    const before = points[step] ?? { x, y };
    distances.push((distances[step] ?? 0) + Math.hypot(x - before.x, y - before.y));
  }
  const totalLength = distances[CURVE_SAMPLES] ?? 0;
  return Array.from({ length: count }, (_, index) => {
    const distance = (totalLength * (index + offset)) / count;
    return points[distances.findIndex((each) => each >= distance)] ?? curve(Math.PI);
  });
}

/**
 * Pushes a coordinate of an ellipse outward, so that the curve fills more of its box.
 *
 * @param {number} coordinate
 */
function towardsEdge(coordinate) {
  return Math.sign(coordinate) * Math.abs(coordinate) ** 0.65;
}

/**
 * Returns an SVG path for the zigzag line between the two zones.
 *
 * @param {{ from: Point, to: Point }} divider
 */
export function zigzagPath({ from, to }) {
  const steps = Math.max(4, Math.round(Math.hypot(to.x - from.x, to.y - from.y) / 12));
  const points = Array.from({ length: steps + 1 }, (_, index) => {
    const offset = index === 0 || index === steps ? 0 : index % 2 === 0 ? 4 : -4;
    const x = from.x + ((to.x - from.x) * index) / steps + offset;
    const y = from.y + ((to.y - from.y) * index) / steps;
    return `${x.toFixed(1)},${y.toFixed(1)}`;
  });
  return `M${points.join("L")}`;
}
