import type { NodeId } from "../../../src/kernel/ids.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Fault } from "../plan.ts";
import type { SimNode } from "./node.ts";

interface TracedCluster {
  readonly nowMs: number;
  nodeOf(id: NodeId): SimNode | undefined;
}

/** One event in the human-readable trace of a run. */
export interface TraceLine {
  readonly atMs: number;
  /** The index of the node, or -1 for an event that affects all nodes. */
  readonly laneIndex: number;
  /** `receive`, `lost`, `input`, `fault`, `ended`, `seen` (observed by an application), or the kind of an effect. */
  readonly kind: string;
  /** A short description, with full node and process ids. */
  readonly text: string;
  /** The names, groups and processes that the event involves. */
  readonly about: readonly string[];
  /** For a message, the index of the sending node. */
  readonly from?: number | undefined;
  /** The new state of the node's diagram lane, if the plan does not imply it. */
  readonly lane?: DiagramLaneState | undefined;
}

export type Tracer = (line: TraceLine) => void;

/** Emits trace lines for the input of a step and for each of its effects. */
export function traceStateTransition(
  world: TracedCluster,
  tracer: Tracer,
  node: SimNode,
  input: NodeInput,
  effects: readonly NodeEffect[],
): void {
  const common = { atMs: world.nowMs, laneIndex: node.nodeIndex };
  if (input.kind === "frame") {
    const from = world.nodeOf(input.from)?.nodeIndex;
    traceMessages(input.messages, (text, about) => tracer({ ...common, kind: "receive", text, about, from }));
  } else if (!INPUTS_OMITTED_FROM_TRACE.has(input.kind)) {
    tracer({ ...common, kind: "input", ...describeForTrace(input.kind, input) });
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
    const { text, about } = describeForTrace(message.kind, message);
    line(text, about);
  }
}

/** Describes a fault for the trace. */
export function describeFault(fault: Fault): string {
  switch (fault.kind) {
    case "cut":
      return `cut ${fault.sides.map((side) => side.join(",")).join(" | ")}, for ${fault.forMs} ms`;
    case "deaf":
    case "clog": {
      const part = "share" in fault && fault.share !== undefined ? ` to ${fault.share} of it` : "";
      return `${fault.kind} n${fault.from} → n${fault.to}${part}, for ${fault.forMs} ms`;
    }
    default:
      return "forMs" in fault ? `${fault.kind}, for ${fault.forMs} ms` : fault.kind;
  }
}

/** Periodic messages, which the trace leaves out. */
const PERIODIC_MESSAGES: ReadonlySet<string> = new Set(["beat", "pulse", "watchCheck"]);

const INPUTS_OMITTED_FROM_TRACE: ReadonlySet<string> = new Set(["tick", "flush", "watching", "spawned"]);

/** Effects that the trace leaves out. A message is traced where it arrives or is lost, not where it is sent. */
const SIDE_EFFECTS_OMITTED_FROM_TRACE: ReadonlySet<string> = new Set([
  "probe",
  "log",
  "wrote",
  "send",
  "broadcast",
]);

interface TraceDescription {
  readonly text: string;
  readonly about: readonly string[];
}

function describeSideEffect(node: SimNode, effect: NodeEffect): TraceDescription {
  if (effect.kind === "answer") {
    const command = node.requests.get(effect.request)?.command;
    const { answer } = effect;
    const how = answer.kind === "error" ? errorCodeOf(answer.error) : answer.kind;
    const tracked = describeForTrace(command?.kind ?? "request", command);
    return { text: `${tracked.text}: ${how}`, about: tracked.about };
  }
  if (effect.kind === "nameEvent" || effect.kind === "groupEvent" || effect.kind === "nodeEvent") {
    const { event } = effect;
    return describeForTrace(`sees ${event.kind}`, event, "reason" in event ? event.reason.kind : "");
  }
  if (effect.kind === "down") return describeForTrace(`down: ${effect.down.reason.kind}`, effect.down);
  if (effect.kind === "resolve") return describeForTrace("resolver runs", effect.details);
  return describeForTrace(effect.kind, effect, "reason" in effect ? effect.reason.kind : "");
}

/** More ids would not fit on one diagram row. */
const MAX_IDS_PER_TRACE_LINE = 5;

function describeForTrace(kind: string, subject: unknown, why = ""): TraceDescription {
  const about = new Set<string>();
  collectIds(subject, about);
  const shown = [...about].slice(0, MAX_IDS_PER_TRACE_LINE);
  const more = about.size > shown.length ? ["…"] : [];
  return {
    text: [kind, ...shown, ...more, ...(why === "" ? [] : [`(${why})`])].join(" "),
    about: [...about],
  };
}

const ID_FIELDS = ["name", "group", "pid", "id", "node", "holder", "winner", "about"];

/** Recursively collects the names and ids in a value. */
function collectIds(value: unknown, into: Set<string>): void {
  if (Array.isArray(value)) {
    for (const each of value) collectIds(each, into);
    return;
  }
  if (typeof value !== "object" || value === null) return;
  for (const [field, each] of Object.entries(value)) {
    // Skip a node's name: its id already starts with it.
    if (field === "name" && "id" in value && typeof value.id === "string") continue;
    if (typeof each === "string" && ID_FIELDS.includes(field)) into.add(each);
    else if (field === "pids" && Array.isArray(each)) for (const pid of each) into.add(String(pid));
    else collectIds(each, into);
  }
}

function errorCodeOf(error: Error): string {
  return "code" in error ? String(error.code) : error.name;
}

export type DiagramLaneState = "up" | "paused" | "offline" | "absent";
