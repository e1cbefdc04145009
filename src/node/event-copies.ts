import type { NameEvent } from "../global/types.ts";
import type { GroupEvent } from "../groups/types.ts";
import { copyWithMeta } from "../kernel/values/value.ts";
import type { NodeEvent, NodeView } from "../monitor/types.ts";
import type { StrictNameEvent } from "./strict/types.ts";

export function copyNameEvent(event: NameEvent): NameEvent {
  switch (event.kind) {
    case "registered":
    case "updated":
      return { kind: event.kind, registration: copyWithMeta(event.registration) };
    case "unregistered":
      return {
        kind: event.kind,
        registration: copyWithMeta(event.registration),
        reason: { ...event.reason },
      };
    case "clash":
      return { ...event, contenders: event.contenders.map(copyWithMeta), verdict: { ...event.verdict } };
    case "state":
    case "resync":
      return event;
  }
}

export function copyStrictNameEvent(event: StrictNameEvent): StrictNameEvent {
  if ("holder" in event) return { ...event, holder: copyWithMeta(event.holder) };
  return {
    ...event,
    holders: new Map(Array.from(event.holders, ([name, holder]) => [name, copyWithMeta(holder)])),
  };
}

export function copyGroupEvent(event: GroupEvent): GroupEvent {
  if ("groups" in event) return event;
  const member = copyWithMeta(event.member);
  return event.kind === "left" ? { ...event, member, reason: { ...event.reason } } : { ...event, member };
}

export function copyNodeEvent(event: NodeEvent): NodeEvent {
  if ("nodes" in event) return { ...event, nodes: event.nodes.map(copyView) };
  const node = copyView(event.node);
  return event.kind === "down" ? { ...event, node, reason: { ...event.reason } } : { ...event, node };
}

function copyView(view: NodeView): NodeView {
  return { ...view, scopes: [...view.scopes] };
}
