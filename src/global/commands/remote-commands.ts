import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { type NodeId, nodeOfPid } from "../../kernel/ids.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import { type Resendable, recordRetry, resendDelayMs, takeRetry } from "../../monitor/retries.ts";
import type { ArbiterMembership } from "../arbiter/arbiter-membership.ts";
import type { NameContext } from "../context.ts";
import {
  MAX_CACHED_REPLIES,
  MAX_DOWN_NODES,
  MAX_RESEND_BYTES,
  REMOTE_COMMAND_BYTES,
  ROUND_TRIPS_PER_COMMAND,
} from "../limits.ts";
import type { Command, Outcome, RequestMessage } from "../messages.ts";
import type { Owner } from "./owner.ts";
import type { Task } from "./task.ts";

/** A request sent to another node and not yet answered. */
interface OutgoingRequest extends Resendable {
  readonly to: NodeId;
  readonly command: Command;
  readonly done: (outcome: Outcome) => void;
}

/** A request received from another node. */
interface IncomingRequest {
  readonly name: string;
  /** Bytes that the request counts against the budget while it runs. */
  bytes: number;
  task: Task | undefined;
  outcome: Outcome | undefined;
  /** Id of the registration that this request created or repeated. */
  registered: number | undefined;
}

/** The requests from one node. Two maps, so that the oldest reply is found in O(1) however many requests are running. */
interface PeerRequests {
  readonly running: Map<number, IncomingRequest>;
  readonly answered: Map<number, IncomingRequest>;
}

/**
 * Sends name commands to the node that owns the process, and serves those of other nodes. A command is resent until it is
 * answered, and executed only once however often it arrives.
 */
export class RemoteCommands {
  readonly #context: NameContext;
  readonly #membership: ArbiterMembership;
  readonly #owner: Owner;
  readonly #budget: ByteBudget;
  readonly #outgoing = new Map<number, OutgoingRequest>();
  /** Abandoned requests whose withdrawal the other node has not confirmed yet. */
  readonly #abandoned = new Map<number, Resendable & { readonly to: NodeId }>();
  /** Abandoned requests to nodes that are down. They are withdrawn if the node comes back. */
  readonly #abandonedAtDown = new Map<NodeId, readonly number[]>();
  readonly #incoming = new Map<NodeId, PeerRequests>();
  /** Registrations made on behalf of nodes that are now down. */
  readonly #incomingFromDown = new Map<NodeId, PeerRequests>();
  #lastRequestId = 0;

  /** @param budget limits the memory of other nodes' commands that are running here */
  constructor(context: NameContext, membership: ArbiterMembership, owner: Owner, budget: ByteBudget) {
    this.#budget = budget;
    this.#context = context;
    this.#membership = membership;
    this.#owner = owner;
  }

  /**
   * Sends a command, and returns a function that abandons it. The abandonment is resent until confirmed: a caller often gives up
   * because the connection is lost, in which case the request has arrived but the abandonment would not.
   */
  request(to: NodeId, command: Command, nowMs: number, done: (outcome: Outcome) => void): () => void {
    this.#lastRequestId += 1;
    const request = this.#lastRequestId;
    const outgoing: OutgoingRequest = { to, command, done, sentAtMs: nowMs, retries: 0 };
    this.#outgoing.set(request, outgoing);
    this.#send(request, outgoing);
    return () => {
      this.#outgoing.delete(request);
      this.#abandoned.set(request, { to, sentAtMs: this.#context.nowMs, retries: 0 });
      this.#context.send(to, { kind: "requestAbandoned", scope: this.#context.log.scope, request });
    };
  }

  message(from: NodeId, message: RequestMessage): void {
    switch (message.kind) {
      case "request":
        this.#serve(from, message.request, message.command);
        return;
      case "response": {
        const outgoing = this.#outgoing.get(message.request);
        if (outgoing === undefined || outgoing.to !== from) return;
        this.#outgoing.delete(message.request);
        outgoing.done(message.outcome);
        return;
      }
      case "requestAbandoned":
        this.#abandon(from, message.request);
        this.#context.send(from, {
          kind: "requestWithdrawn",
          scope: this.#context.log.scope,
          request: message.request,
        });
        return;
      case "requestWithdrawn":
        if (this.#abandoned.get(message.request)?.to === from) this.#abandoned.delete(message.request);
        return;
    }
  }

  /**
   * Restores the requests kept while the node was down, so that abandoned ones can still be withdrawn:
   *
   * 1. A caller gives up while the nodes cannot reach each other. 2. Each declares the other down. 3. They meet again.
   */
  peerUp(node: NodeId): void {
    for (const request of this.#abandonedAtDown.get(node) ?? [])
      this.#abandoned.set(request, { to: node, sentAtMs: Number.NEGATIVE_INFINITY, retries: 0 });
    this.#abandonedAtDown.delete(node);
    const served = this.#incomingFromDown.get(node);
    if (served !== undefined) this.#incoming.set(node, served);
    this.#incomingFromDown.delete(node);
  }

  peerDown(node: NodeId): void {
    const abandoned: number[] = [];
    for (const [request, { to }] of this.#abandoned) {
      if (to !== node) continue;
      this.#abandoned.delete(request);
      abandoned.push(request);
    }
    for (const [request, outgoing] of [...this.#outgoing]) {
      if (outgoing.to !== node) continue;
      this.#outgoing.delete(request);
      // The caller gets an error, so the registration must be withdrawn if it did succeed.
      if (outgoing.command.kind === "register") abandoned.push(request);
      outgoing.done({ kind: "nodeDown", node, leaving: undefined });
    }
    if (abandoned.length > 0) setBounded(this.#abandonedAtDown, node, abandoned.slice(-MAX_CACHED_REPLIES));
    const served = this.#incoming.get(node);
    if (served === undefined) return;
    this.#incoming.delete(node);
    for (const serving of served.running.values()) {
      this.#release(serving);
      if (serving.task !== undefined) this.#owner.cancel(serving.task);
    }
    const registered = [...served.answered].filter(([, serving]) => serving.registered !== undefined);
    if (registered.length > 0)
      setBounded(this.#incomingFromDown, node, { running: new Map(), answered: new Map(registered) });
  }

  tick(nowMs: number): void {
    if (this.#outgoing.size > 0) this.#resend(nowMs);
    for (const [request, abandoned] of this.#abandoned) {
      if (!takeRetry(this.#context.node, abandoned.to, abandoned, nowMs)) continue;
      this.#context.send(abandoned.to, { kind: "requestAbandoned", scope: this.#context.log.scope, request });
    }
  }

  readGauges(gauges: Gauges): void {
    for (const { running } of this.#incoming.values())
      gauges.holds({ servedBytes: sumOf(running.values(), ({ bytes }) => bytes) });
  }

  /** Resends overdue requests, up to `MAX_RESEND_BYTES`. Resending the whole backlog each time would slow a slow node further. */
  #resend(nowMs: number): void {
    const due: [number, OutgoingRequest][] = [];
    let bytes = 0;
    for (const each of this.#outgoing) {
      const [, outgoing] = each;
      const delayMs = resendDelayMs(this.#context.node, outgoing.to, outgoing, ROUND_TRIPS_PER_COMMAND);
      if (nowMs - outgoing.sentAtMs < delayMs) continue;
      due.push(each);
      bytes += sizeOf(outgoing.command);
    }
    if (bytes > MAX_RESEND_BYTES) due.sort(([, left], [, right]) => left.sentAtMs - right.sentAtMs);
    let sent = 0;
    for (const [request, outgoing] of due) {
      if (sent >= MAX_RESEND_BYTES) return;
      sent += sizeOf(outgoing.command);
      recordRetry(outgoing, nowMs);
      this.#send(request, outgoing);
    }
  }

  #send(request: number, outgoing: OutgoingRequest): void {
    this.#context.send(outgoing.to, {
      kind: "request",
      scope: this.#context.log.scope,
      request,
      command: outgoing.command,
    });
  }

  #serve(from: NodeId, request: number, command: Command): void {
    const served = this.#requestsFrom(from);
    if (served.running.has(request)) return;
    const answered = served.answered.get(request);
    if (answered?.outcome !== undefined) {
      this.#respond(from, request, answered.outcome);
      return;
    }
    const serving: IncomingRequest = {
      name: command.name,
      bytes: 0,
      task: undefined,
      outcome: undefined,
      registered: undefined,
    };
    served.running.set(request, serving);
    if (!this.#isLocalProcess(command)) {
      this.#finish(from, request, serving, { kind: "noSuchProcess" });
      return;
    }
    if (this.#membership.leaving && this.#addsLocalName(command)) {
      this.#finish(from, request, serving, {
        kind: "nodeDown",
        node: this.#context.node.self,
        leaving: true,
      });
      return;
    }
    const bytes =
      REMOTE_COMMAND_BYTES + 2 * command.name.length + ("meta" in command ? command.meta.metaBytes : 0);
    if (!this.#budget.hasRoom(bytes)) {
      const { allowed, limit } = this.#budget;
      this.#finish(from, request, serving, { kind: "limit", limit, allowed });
      return;
    }
    serving.bytes = bytes;
    this.#budget.take(bytes);
    const task = this.#owner.execute(command, 0, (outcome) => {
      serving.task = undefined;
      // Only registrations can be undone. A transfer is final, since the name cannot be returned to its previous holder.
      if (outcome.kind === "registered" && command.kind === "register") serving.registered = outcome.id;
      this.#finish(from, request, serving, outcome);
    });
    if (serving.outcome === undefined) serving.task = task;
  }

  /** False if the command registers a process of another node. A process can be registered only on its own node. */
  #isLocalProcess(command: Command): boolean {
    return (
      (command.kind !== "register" && command.kind !== "adopt") ||
      nodeOfPid(command.pid) === this.#context.node.self
    );
  }

  /** True if the command would give a name to a local process. A leaving node still allows updating and giving away names. */
  #addsLocalName(command: Command): boolean {
    const { self } = this.#context.node;
    return (
      command.kind === "register" ||
      command.kind === "adopt" ||
      (command.kind === "transfer" && nodeOfPid(command.to) === self)
    );
  }

  #finish(from: NodeId, request: number, serving: IncomingRequest, outcome: Outcome): void {
    this.#cacheReply(from, request, serving, outcome);
    this.#respond(from, request, outcome);
  }

  #respond(to: NodeId, request: number, outcome: Outcome): void {
    this.#context.send(to, { kind: "response", scope: this.#context.log.scope, request, outcome });
  }

  /**
   * Cancels a request, or undoes it if it has finished: 1. The reply is in flight. 2. The caller times out. 3. It now holds a
   * name that it does not know about, which must be released.
   */
  #abandon(from: NodeId, request: number): void {
    const served = this.#requestsFrom(from);
    const serving = served.running.get(request) ?? served.answered.get(request);
    if (serving === undefined) {
      // The abandonment overtook the request. Remember it, so that a late copy is not executed.
      const never: IncomingRequest = {
        name: "",
        bytes: 0,
        task: undefined,
        outcome: undefined,
        registered: undefined,
      };
      this.#cacheReply(from, request, never, { kind: "noSuchName" });
      return;
    }
    if (serving.task !== undefined) {
      this.#owner.cancel(serving.task);
      serving.task = undefined;
      this.#cacheReply(from, request, serving, { kind: "noSuchName" });
    } else if (serving.registered !== undefined) {
      this.#owner.undoRegistration(serving.name, serving.registered);
      serving.registered = undefined;
    }
  }

  #cacheReply(from: NodeId, request: number, serving: IncomingRequest, outcome: Outcome): void {
    const { running, answered } = this.#requestsFrom(from);
    serving.outcome = outcome;
    this.#release(serving);
    running.delete(request);
    answered.set(request, serving);
    evictOldest(answered, MAX_CACHED_REPLIES);
  }

  #release(serving: IncomingRequest): void {
    this.#budget.release(serving.bytes);
    serving.bytes = 0;
  }

  #requestsFrom(from: NodeId): PeerRequests {
    return getOrCreate(this.#incoming, from, () => ({ running: new Map(), answered: new Map() }));
  }
}

/** Approximate size of the command on the wire, in bytes. */
function sizeOf(command: Command): number {
  return 128 + command.name.length + ("meta" in command ? command.meta.size : 0);
}

function setBounded<T>(byNode: Map<NodeId, T>, node: NodeId, value: T): void {
  byNode.set(node, value);
  evictOldest(byNode, MAX_DOWN_NODES);
}
