import type { familiesOf } from "../../api/inside.ts";
import type { NodeView } from "../../index.ts";
import { escapeText } from "../format-values.ts";
import { tableLines } from "../output.ts";

/** What `top` shows. */
export interface Snapshot {
  readonly cluster: string;
  readonly atMs: number;
  readonly nodes: readonly (Pick<NodeView, "id" | "name" | "state"> & {
    readonly names: number;
    /** True for this command's own node. */
    readonly isSelf: boolean;
  })[];
  readonly names: number;
  readonly groups: number;
  readonly members: number;
  readonly families?: ReturnType<typeof familiesOf>;
  /** Rates since the previous snapshot. Undefined in the first snapshot. */
  readonly perSecond: Rates | undefined;
  /** Recent events, oldest first. */
  readonly events: readonly { readonly atMs: number; readonly text: string }[];
}

export interface Rates {
  /** Changes to names, groups and nodes. */
  readonly changes: number;
  readonly framesIn: number;
  readonly framesOut: number;
}

export interface Line {
  readonly text: string;
  readonly style: "plain" | "heading" | "warning";
}

/** Maximum rows for events. The remaining rows are used for nodes. */
const EVENT_ROWS = 10;
/** The share of the rows that families may take. */
const FAMILY_SHARE = 1 / 4;
/** Rows taken by the title, the counts, and the two headings with a blank line above each. */
const OTHER_ROWS = 6;

/** Renders a snapshot as lines that fit the terminal's width and height. */
export function renderSnapshot(snapshot: Snapshot, size: { columns: number; rows: number }): readonly Line[] {
  const families = familyLines(snapshot, Math.floor(size.rows * FAMILY_SHARE));
  const room = size.rows - OTHER_ROWS - families.length;
  const events = snapshot.events.slice(-Math.max(1, Math.min(EVENT_ROWS, room - 3)));
  const nodeRows = Math.max(1, room - events.length);
  const lines: Line[] = [
    { text: titleOf(snapshot), style: "heading" },
    { text: countsOf(snapshot), style: "plain" },
    { text: "", style: "plain" },
    ...nodeLines(snapshot, nodeRows),
    ...families,
  ];
  if (events.length > 0) {
    lines.push({ text: "", style: "plain" }, { text: "LAST EVENTS", style: "heading" });
    for (const { atMs, text } of events) lines.push({ text: `${timeOf(atMs)}  ${text}`, style: "plain" });
  }
  return lines.slice(0, size.rows).map(({ style, text }) => ({ style, text: truncate(text, size.columns) }));
}

function titleOf({ atMs, cluster, nodes }: Snapshot): string {
  const suspects = nodes.filter(({ state }) => state === "suspect").length;
  const some = suspects === 0 ? "" : `, ${suspects} suspect`;
  const others = nodes.length - 1;
  return `cluster ${JSON.stringify(cluster)}  ${timeOf(atMs)} UTC  ${others} ${others === 1 ? "node" : "nodes"} besides this one${some}`;
}

function countsOf({ groups, members, names, perSecond }: Snapshot): string {
  const counts = `names ${names}  groups ${groups}  members ${members}`;
  if (perSecond === undefined) return counts;
  const { changes, framesIn, framesOut } = perSecond;
  return `${counts}  changes ${rate(changes)}  frames in ${rate(framesIn)}  out ${rate(framesOut)}`;
}

function nodeLines({ nodes }: Snapshot, room: number): readonly Line[] {
  const visibleNodes = nodes.length > room ? nodes.slice(0, Math.max(0, room - 1)) : nodes;
  const rows = visibleNodes.map(({ id, isSelf, name, names, state }) => [
    name,
    isSelf ? `${state} (this)` : state,
    String(names),
    id,
  ]);
  const [heading = "", ...texts] = tableLines(["NODE", "STATE", "NAMES", "ID"], rows);
  return [
    { text: heading, style: "heading" },
    ...texts.map(
      (text, index): Line => ({
        text,
        style: visibleNodes[index]?.state === "suspect" ? "warning" : "plain",
      }),
    ),
    ...(visibleNodes.length < nodes.length
      ? [{ text: `… and ${nodes.length - visibleNodes.length} more`, style: "plain" } as const]
      : []),
  ];
}

function familyLines({ families = [], nodes }: Snapshot, room: number): readonly Line[] {
  if (families.length === 0) return [];
  const names = new Map(nodes.map(({ id, name }) => [id, name]));
  const shown = [...families].sort((a, b) => b.failingCount - a.failingCount).slice(0, room);
  const rows = shown.map((family) => [
    escapeText(family.name),
    String(family.jobs),
    String(family.failingCount),
    family.nodes.map(({ node, running }) => `${running} on ${names.get(node) ?? node}`).join(", "),
    family.failing.map(({ key }) => escapeText(key)).join(", "),
  ]);
  const title = families.length > room ? `FAMILY (${room} of ${families.length})` : "FAMILY";
  const [heading = "", ...texts] = tableLines([title, "JOBS", "FAILING", "RUNNING", "FAILING KEYS"], rows);
  return [
    { text: "", style: "plain" },
    { text: heading, style: "heading" },
    ...texts.map((text, index): Line => ({ text, style: shown[index]?.failingCount ? "warning" : "plain" })),
  ];
}

function rate(perSecond: number): string {
  return `${perSecond.toFixed(perSecond < 10 ? 1 : 0)}/s`;
}

function timeOf(wallMs: number): string {
  return new Date(wallMs).toISOString().slice("2000-01-01T".length, "2000-01-01T00:00:00".length);
}

function truncate(text: string, columns: number): string {
  const characters = [...text];
  return characters.length <= columns ? text : `${characters.slice(0, Math.max(0, columns - 1)).join("")}…`;
}
