import type { GroupEvent, Member, NameEvent, NodeEvent, NodeView, Registration } from "../index.ts";
import { escapeText, formatValue } from "./format-values.ts";

/** Formats a name event as human-readable lines: `+` added, `-` removed, `~` changed, `=` current state. */
export function formatNameEvent(event: NameEvent): readonly string[] {
  switch (event.kind) {
    case "state":
    case "resync":
      return [
        ...resyncLine(event.kind),
        ...event.registrations.map((registration) => `= name ${formatName(registration)}`),
      ];
    case "registered":
      return [`+ name ${formatName(event.registration)}`];
    case "updated":
      return [`~ name ${formatName(event.registration)}`];
    case "unregistered":
      return [`- name ${formatName(event.registration)}  (${formatReason(event.reason)})`];
    case "clash": {
      const outcome =
        event.verdict.keep === "none" ? "no process keeps it" : `${event.verdict.keep} keeps it`;
      return [`! name ${escapeText(event.name)}  ${event.contenders.length} processes held it, ${outcome}`];
    }
  }
}

export function formatGroupEvent(event: GroupEvent): readonly string[] {
  switch (event.kind) {
    case "state":
    case "resync":
      return [
        ...resyncLine(event.kind),
        ...[...event.groups].flatMap(([group, members]) =>
          members.map((member) => `= group ${formatMember(group, member)}`),
        ),
      ];
    case "joined":
      return [`+ group ${formatMember(event.group, event.member)}`];
    case "updated":
      return [`~ group ${formatMember(event.group, event.member)}`];
    case "left":
      return [`- group ${formatMember(event.group, event.member)}  (${formatReason(event.reason)})`];
  }
}

export function formatNodeEvent(event: NodeEvent): readonly string[] {
  switch (event.kind) {
    case "state":
    case "resync":
      return [...resyncLine(event.kind), ...event.nodes.map((node) => `= node ${formatNode(node)}`)];
    case "up":
      return [`+ node ${formatNode(event.node)}`];
    case "suspect":
      return [`~ node ${formatNode(event.node)}`];
    case "gap":
      return [`! node ${event.node.id}  (its messages may have been lost)`];
    case "down":
      return [`- node ${event.node.id}  (${formatReason(event.reason)})`];
  }
}

function resyncLine(kind: "state" | "resync"): readonly string[] {
  return kind === "resync"
    ? ["! Some events were skipped, because this command read too slowly. The current state is:"]
    : [];
}

function formatName({ meta, name, pid }: Registration): string {
  return `${escapeText(name)}  ${pid}${formatMeta(meta)}`;
}

function formatMember(group: string, { meta, pid }: Member): string {
  return `${escapeText(group)}  ${pid}${formatMeta(meta)}`;
}

function formatNode({ id, state }: NodeView): string {
  return `${id}  ${state}`;
}

function formatMeta(meta: unknown): string {
  return meta === undefined ? "" : `  ${formatValue(meta)}`;
}

function formatReason(reason: { readonly kind: string; readonly cause?: string }): string {
  return reason.cause === undefined ? reason.kind : `${reason.kind}, ${reason.cause}`;
}
