import { COSTS, type Cost, type Curve } from "./report.ts";

/** Of Okabe and Ito's palette, whose colours the colour-blind can tell apart. */
const COLOURS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#000000"];

const WIDTH = 880;
const HEIGHT = 350;
const PANEL = { left: 45, right: 200, top: 65, bottom: 270 };

const SHORT = new Intl.NumberFormat("en", { notation: "compact" });

/** As SVG: a panel for each cost, with a line for each curve. */
export function drawPlot(curves: readonly Curve[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${HEIGHT}" font-family="sans-serif" font-size="12">`,
    "<title>Cost per item against the number of items</title>",
    `<rect width="${WIDTH}" height="${HEIGHT}" fill="#fff"/>`,
    `<text x="15" y="22" font-size="14">Cost per item. On a level line, ten times the items cost ten times as much. All axes are logarithmic.</text>`,
    ...COSTS.flatMap(([cost, heading], index) => [
      `<g transform="translate(${(index * WIDTH) / COSTS.length})">`,
      ...panel(curves, cost, heading),
      "</g>",
    ]),
    `<text x="15" y="${HEIGHT - 14}">`,
    ...curves.map(({ name }, index) => `<tspan dx="25" fill="${COLOURS[index]}">●</tspan> ${name}`),
    "</text>",
    "</svg>\n",
  ].join("\n");
}

function panel(curves: readonly Curve[], cost: Cost, heading: string): readonly string[] {
  const { left, right, top, bottom } = PANEL;
  // Of a few items, the heap may shrink by more than they take: that has no logarithm.
  const lines = curves.map(({ points }) => points.filter((point) => point[cost] > 0));
  const x = axis(
    lines.flat().map(({ size }) => size),
    left,
    right,
  );
  const y = axis(
    lines.flat().map((point) => point[cost]),
    bottom,
    top,
  );
  return [
    `<text x="${left}" y="${top - 14}" font-weight="bold">${heading}</text>`,
    `<text x="${(left + right) / 2}" y="${bottom + 35}" text-anchor="middle">items</text>`,
    ...x.ticks.map(
      (tick) =>
        `<text x="${x.at(tick)}" y="${bottom + 18}" text-anchor="middle">${SHORT.format(tick)}</text>`,
    ),
    ...y.ticks.flatMap((tick) => [
      `<path d="M${left} ${y.at(tick)}H${right}" stroke="#ddd"/>`,
      `<text x="${left - 8}" y="${y.at(tick) + 4}" text-anchor="end">${SHORT.format(tick)}</text>`,
    ]),
    ...lines.flatMap((points, index) => {
      const places = points.map((point) => [x.at(point.size), y.at(point[cost])]);
      return [
        `<polyline points="${places.join(" ")}" fill="none" stroke="${COLOURS[index]}" stroke-width="2"/>`,
        ...places.map(([cx, cy]) => `<circle cx="${cx}" cy="${cy}" r="3" fill="${COLOURS[index]}"/>`),
      ];
    }),
  ];
}

/** Over the whole decades that hold all values. */
function axis(values: readonly number[], from: number, to: number) {
  const first = Math.floor(Math.log10(Math.min(...values)));
  const decades = Math.max(1, Math.ceil(Math.log10(Math.max(...values))) - first);
  return {
    ticks: Array.from({ length: decades + 1 }, (_, index) => 10 ** (first + index)),
    at: (value: number): number => Math.round(from + ((to - from) * (Math.log10(value) - first)) / decades),
  };
}
