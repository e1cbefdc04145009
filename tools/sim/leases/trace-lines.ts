import type { LeaseEffect } from "../../../src/lease/quorum/types.ts";
import { type LeaseReply, type LeaseRequest, ownerOf } from "../../../src/lease/requests.ts";
import type { DiagramLaneState, Tracer } from "../machine/trace-lines.ts";
import type { SimLeaseNode } from "./node.ts";
import type { LeaseFault, LeaseOperation } from "./plan.ts";

/** Offset that places the servers' diagram lanes to the right of the nodes' lanes. */
const FIRST_SERVER_DIAGRAM_LANE = 100;

export function diagramLaneOfServer(server: number): number {
  return FIRST_SERVER_DIAGRAM_LANE + server;
}

export function diagramLaneTitle(laneIndex: number): string {
  return laneIndex < FIRST_SERVER_DIAGRAM_LANE
    ? `n${laneIndex}`
    : `s${laneIndex - FIRST_SERVER_DIAGRAM_LANE}`;
}

/** Turns the events of a lease simulation into readable trace lines. */
export class LeaseTraceWriter {
  readonly #tracer: Tracer;
  readonly #nowMs: () => number;
  readonly #isReadyByServer = new Map<number, boolean>();

  constructor(tracer: Tracer, nowMs: () => number) {
    this.#tracer = tracer;
    this.#nowMs = nowMs;
  }

  /** @param kind see `TraceLine.kind` */
  traceLine(
    laneIndex: number,
    kind: string,
    text: string,
    about: readonly string[] = [],
    lane?: DiagramLaneState,
  ): void {
    this.#tracer({ atMs: this.#nowMs(), laneIndex, kind, text, about, lane });
  }

  traceNodeStart(node: SimLeaseNode): void {
    this.traceLine(node.nodeIndex, "start", `${node.owner} starts`, [], "up");
  }

  traceServerStart(server: number): void {
    this.traceLine(diagramLaneOfServer(server), "start", `s${server} starts`, [], "up");
  }

  traceConnection(node: SimLeaseNode, server: number, isUp: boolean): void {
    this.traceLine(node.nodeIndex, "connection", `${isUp ? "connected to" : "disconnected from"} s${server}`);
  }

  /** Called after each reply of a server. Traces when the server enters or leaves its guard period. */
  traceServerState(server: number, isReady: boolean): void {
    if (this.#isReadyByServer.get(server) === isReady) return;
    this.#isReadyByServer.set(server, isReady);
    const text = isReady ? "takes part" : "keeps out: it may have forgotten";
    this.traceLine(diagramLaneOfServer(server), "server", text, [], isReady ? "up" : "offline");
  }

  traceRequest(
    node: SimLeaseNode,
    server: number,
    request: LeaseRequest,
    how: "arrives" | "late" | "lost",
  ): void {
    const text = `${describeRequest(request)}${how === "late" ? ", of an earlier connection" : ""}`;
    this.#traceMessage(
      node.nodeIndex,
      diagramLaneOfServer(server),
      text,
      leaseNamesInRequest(request),
      how !== "lost",
    );
  }

  traceReply(
    node: SimLeaseNode,
    server: number,
    request: LeaseRequest,
    reply: LeaseReply,
    how: "arrives" | "lost",
  ): void {
    const text = describeReply(request, reply);
    this.#traceMessage(
      diagramLaneOfServer(server),
      node.nodeIndex,
      text,
      leaseNamesInRequest(request),
      how !== "lost",
    );
  }

  tracePeerMessage(
    from: SimLeaseNode,
    to: SimLeaseNode,
    text: string,
    about: string,
    isDelivered: boolean,
  ): void {
    this.#traceMessage(from.nodeIndex, to.nodeIndex, text, [about], isDelivered);
  }

  #traceMessage(
    from: number,
    laneIndex: number,
    text: string,
    about: readonly string[],
    isDelivered: boolean,
  ): void {
    this.#tracer({
      atMs: this.#nowMs(),
      laneIndex,
      from,
      kind: isDelivered ? "receive" : "lost",
      text,
      about,
    });
  }
}

function leaseNamesInRequest(request: LeaseRequest): readonly string[] {
  if (request.kind === "read") return request.names;
  return "items" in request ? request.items.map(({ name }) => name) : [];
}

function describeRequest(request: LeaseRequest): string {
  switch (request.kind) {
    case "recover":
      return `${request.first ? "first use" : "recover"}: tokens above ${request.floor}`;
    case "acquire":
    case "release":
      return `${request.kind} ${request.items.map(({ name, claim }) => `${name} (claim ${claim})`).join(", ")}`;
    case "confirm":
    case "attach":
      return `${request.kind} ${request.items.map(({ name, claim, token }) => `${name} ${token} (claim ${claim})`).join(", ")}`;
    case "read":
      return `read ${request.names.join(", ")}`;
    default:
      return request.kind;
  }
}

function describeReply(request: LeaseRequest, reply: LeaseReply): string {
  switch (reply.kind) {
    case "guarded":
      return `keeps out for ${Math.ceil(reply.waitMs)} ms${reply.needsFloor ? ", needs a floor" : ""}`;
    case "ready":
      return `highest token ${reply.maxToken}`;
    case "acquired":
    case "confirmed":
    case "released":
    case "read":
      return leaseNamesInRequest(request)
        .map((name, index) => `${name}: ${describeReplyItem(reply.items[index])}`)
        .join(", ");
    default:
      return reply.kind;
  }
}

type LeaseReplyItem = Extract<LeaseReply, { readonly items: readonly unknown[] }>["items"][number];

function describeReplyItem(item: LeaseReplyItem | undefined): string {
  if (item === undefined) return "no answer";
  if ("next" in item && item.next !== undefined) return `next is ${ownerOf(item.next)}`;
  if (!("kind" in item)) return "released";
  if ("vote" in item) return `of ${ownerOf(item.vote.session)} with ${item.vote.token}`;
  return "token" in item ? `${item.kind} ${item.token}` : item.kind;
}

export function describeLeaseOperation(operation: LeaseOperation): string {
  const { kind, name } = operation;
  return kind === "acquire" && operation.wait ? `acquire ${name}, waiting for it` : `${kind} ${name}`;
}

/** Returns undefined for messages, which are traced on arrival instead. */
export function describeLeaseSideEffect(effect: LeaseEffect, name: string): string | undefined {
  switch (effect.kind) {
    case "send":
    case "ask":
    case "passOn":
      return undefined;
    case "granted":
      return `granted ${name} with ${effect.token} (claim ${effect.claim})`;
    case "lost":
      return `lost ${name} with ${effect.token} (claim ${effect.claim})`;
    case "refused":
      return `refused ${name}: ${effect.refusal.kind}`;
    case "found":
      return effect.holder === undefined
        ? `found that ${name} is free`
        : `found that ${ownerOf(effect.holder.session)} holds ${name} with ${effect.holder.token}`;
    case "released":
      return effect.confirmed ? "released" : "released, and not confirmed";
    case "warning":
      return effect.message;
  }
}

/** Describes an injected fault for the trace. */
export function describeLeaseFault(fault: LeaseFault): string {
  const { forMs, kind } = fault;
  const lasts = forMs > 0 ? `, for ${forMs} ms` : "";
  switch (kind) {
    case "cut":
    case "mute":
    case "late":
      return `${kind} n${fault.node} – s${fault.server}${lasts}`;
    case "break":
      return `break n${fault.node} – s${fault.server}`;
    case "slow":
      return `slow n${fault.node} – s${fault.server}, by ${fault.byMs} ms${lasts}`;
    case "deaf":
      return `deaf n${fault.node} – n${fault.other}${lasts}`;
    case "crash":
      return "crash";
    case "restart":
      return fault.data === "wiped" ? "wiped" : `restart, data ${fault.data}`;
    case "serverStep":
    case "step":
      return `calendar steps by ${fault.byMs} ms`;
    case "drift":
      return `clock runs at ${fault.rate}`;
    case "pause":
    case "suspend":
    case "serverPause":
      return `${kind}${lasts}`;
  }
}

/** Returns the diagram lane on which the fault is shown. */
export function diagramLaneOfFault(fault: LeaseFault): number {
  return "node" in fault ? fault.node : diagramLaneOfServer(fault.server);
}
