import { grouped, written } from "../results/report.ts";

/** What is measured for one item, and its heading. */
const COSTS = [
  ["addUs", "adding, µs"],
  ["useUs", "using, µs"],
  ["removeUs", "removing, µs"],
  ["bytes", "memory, bytes"],
] as const;

type Cost = (typeof COSTS)[number][0];

/** What one item costs among `size` of them. */
export type Point = Readonly<Record<Cost | "size", number>>;

export interface Curve {
  readonly name: string;
  readonly points: readonly Point[];
}

/** As Markdown. */
export function writeTable(curves: readonly Curve[]): string {
  const lines = [
    ["", "how many", ...COSTS.map(([, heading]) => heading)],
    ["---", "--:", ...COSTS.map(() => "--:")],
    ...curves.flatMap(({ name, points }) =>
      points.map((point, index) => [
        index === 0 ? name : "",
        grouped(point.size),
        ...COSTS.map(([cost]) => (point[cost] > 0 ? written(point[cost]) : "–")),
      ]),
    ),
  ];
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
