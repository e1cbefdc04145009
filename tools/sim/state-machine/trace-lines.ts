import type { NodeId } from "../../../src/kernel/ids.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import type { SimulatedNode } from "./node.ts";

interface ClusterTimeAndNodeLookup {
  readonly nowMs: number;
  nodeById(id: NodeId): SimulatedNode | undefined;
}

/** One event in the human-readable trace of a run. */
export interface TraceLine {
  readonly atMs: number;
  /** The index of the node, or -1 for an event that affects all nodes. */
  readonly diagramColumnIndex: number;
  /** `receive`, `lost`, `input`, `fault`, `ended`, `seen` (observed by an application), or the kind of an effect. */
  readonly kind: string;
  /** A short description, with full node and process ids. */
  readonly text: string;
  /** The names, groups and processes that the event involves. */
  readonly mentionedNamesAndIds: readonly string[];
  /** For a message, the index of the sending node. */
  readonly senderNodeIndex?: number | undefined;
  /** The new state of the node's diagram column, if the plan does not imply it. */
  readonly newNodeStatus?: NodeStatus | undefined;
}

export type TraceLineListener = (line: TraceLine) => void;

/** Emits trace lines for the input of a step and for each of its effects. */
export function traceStateTransition(
  world: ClusterTimeAndNodeLookup,
  tracer: TraceLineListener,
  node: SimulatedNode,
  input: NodeInput,
  effects: readonly NodeEffect[],
): void {
  const common = { atMs: world.nowMs, diagramColumnIndex: node.nodeIndex };
  if (input.kind === "frame") {
    const senderNodeIndex = world.nodeById(input.from)?.nodeIndex;
    traceMessages(input.messages, (text, mentionedNamesAndIds) =>
      tracer({ ...common, kind: "receive", text, mentionedNamesAndIds, senderNodeIndex }),
    );
  } else if (!INPUTS_OMITTED_FROM_TRACE.has(input.kind)) {
    tracer({ ...common, kind: "input", ...buildTraceText(input.kind, input) });
  }
  for (const effect of effects) {
    if (SIDE_EFFECTS_OMITTED_FROM_TRACE.has(effect.kind)) continue;
    tracer({ ...common, kind: effect.kind, ...describeSideEffect(node, effect) });
  }
}

/** Emits a trace line for each message of a frame, except periodic ones such as heartbeats. */
export function traceMessages(
  messages: readonly ClusterMessage[],
  line: (text: string, about: readonly string[]) => void,
): void {
  for (const message of messages) {
    if (PERIODIC_MESSAGES.has(message.kind)) continue;
    const { text, mentionedNamesAndIds } = buildTraceText(message.kind, message);
    line(text, mentionedNamesAndIds);
  }
}

/** Describes a fault for the trace. */
export function describeFault(fault: PlannedFault): string {
  switch (fault.kind) {
    case "cut":
      return `cut ${fault.sides.map((side) => side.join(",")).join(" | ")}, for ${fault.forMs} ms`;
    case "deaf":
    case "clog": {
      const part = "share" in fault && fault.share !== undefined ? ` to ${fault.share} of it` : "";
      return `${fault.kind} n${fault.from} → n${fault.to}${part}, for ${fault.forMs} ms`;
    }
    case "busy":
      return `jobs of ${fault.jobMs} ms (${fault.position}), for ${fault.forMs} ms`;
    default:
      return "forMs" in fault ? `${fault.kind}, for ${fault.forMs} ms` : fault.kind;
  }
}

/** Periodic messages, which the trace leaves out. */
const PERIODIC_MESSAGES: ReadonlySet<string> = new Set(["beat", "pulse", "watchCheck"]);

const INPUTS_OMITTED_FROM_TRACE: ReadonlySet<string> = new Set([
  "tick",
  "lateTurn",
  "flush",
  "watching",
  "spawned",
]);

/** Effects that the trace leaves out. A message is traced where it arrives or is lost, not where it is sent. */
const SIDE_EFFECTS_OMITTED_FROM_TRACE: ReadonlySet<string> = new Set([
  "probe",
  "log",
  "wrote",
  "send",
  "broadcast",
]);

interface TraceLineContent {
  readonly text: string;
  readonly mentionedNamesAndIds: readonly string[];
}

function describeSideEffect(node: SimulatedNode, effect: NodeEffect): TraceLineContent {
  if (effect.kind === "answer") {
    const command = node.requests.get(effect.request)?.stateMachineInput;
    const { answer } = effect;
    const how = answer.kind === "error" ? errorCodeOf(answer.error) : answer.kind;
    const tracked = buildTraceText(command?.kind ?? "request", command);
    return { text: `${tracked.text}: ${how}`, mentionedNamesAndIds: tracked.mentionedNamesAndIds };
  }
  if (effect.kind === "nameEvent" || effect.kind === "groupEvent" || effect.kind === "nodeEvent") {
    const { event } = effect;
    return buildTraceText(`sees ${event.kind}`, event, "reason" in event ? event.reason.kind : "");
  }
  if (effect.kind === "down") return buildTraceText(`down: ${effect.down.reason.kind}`, effect.down);
  if (effect.kind === "resolve") return buildTraceText("resolver runs", effect.details);
  return buildTraceText(effect.kind, effect, "reason" in effect ? effect.reason.kind : "");
}

/** More ids would not fit on one diagram row. */
const MAX_IDS_PER_TRACE_LINE = 5;

function buildTraceText(kind: string, subject: unknown, why = ""): TraceLineContent {
  const about = new Set<string>();
  collectNamesAndIds(subject, about);
  const shown = [...about].slice(0, MAX_IDS_PER_TRACE_LINE);
  const more = about.size > shown.length ? ["…"] : [];
  return {
    text: [kind, ...shown, ...more, ...(why === "" ? [] : [`(${why})`])].join(" "),
    mentionedNamesAndIds: [...about],
  };
}

const FIELDS_HOLDING_NAMES_OR_IDS = ["name", "group", "pid", "id", "node", "holder", "winner", "about"];

/** Recursively collects the names and ids in a value. */
function collectNamesAndIds(value: unknown, into: Set<string>): void {
  if (Array.isArray(value)) {
    for (const each of value) collectNamesAndIds(each, into);
    return;
  }
  if (typeof value !== "object" || value === null) return;
  for (const [field, each] of Object.entries(value)) {
    // Skip a node's name: its id already starts with it.
    if (field === "name" && "id" in value && typeof value.id === "string") continue;
    if (typeof each === "string" && FIELDS_HOLDING_NAMES_OR_IDS.includes(field)) into.add(each);
    else if (field === "pids" && Array.isArray(each)) for (const pid of each) into.add(String(pid));
    else collectNamesAndIds(each, into);
  }
}

function errorCodeOf(error: Error): string {
  return "code" in error ? String(error.code) : error.name;
}

export type NodeStatus = "up" | "paused" | "offline" | "absent";
