import { expect } from "vitest";
import type { ResolverOutcome } from "../../../src/global/clash/clash-coordinator.ts";
import type { NameCommand } from "../../../src/global/commands/local-commands.ts";
import type { NameLimits } from "../../../src/global/context.ts";
import type { NameMessage } from "../../../src/global/messages.ts";
import type { NameAnswer, NameEvent, Notice } from "../../../src/global/types.ts";
import type { ExitReason } from "../../../src/kernel/exit-reason.ts";
import { makePid, type NodeId, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../src/kernel/memory/byte-budget.ts";
import { HybridClock } from "../../../src/kernel/time/hybrid-logical-clock.ts";
import { ScopeBudgets } from "../../../src/machine/budgets.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { type ScopeEffect, ScopeMachine } from "../../../src/machine/scope-machine.ts";
import { Fetcher } from "../../../src/replication/fetcher.ts";
import type { Clash } from "../../../src/resolve/types.ts";
import { metaOf } from "./entries.ts";

export const ARBITER_TIMEOUT_MS = 3_000;
export const RESOLVER_MS = 5_000;

export interface NodeOptions extends Partial<NameLimits> {
  readonly tableBytes?: number;
  readonly inboundBytes?: number;
  readonly scope?: string;
}

interface Network {
  readonly nowMs: number;
  /** @param to the receiver, or undefined to send to all peers */
  post(from: NameNode, to: NodeId | undefined, message: ClusterMessage): void;
  flow(): void;
}

/** A name command and its result. */
export class Request {
  answer: NameAnswer | undefined;
  isAbandoned = false;

  constructor(
    readonly id: number,
    readonly abandon: () => void,
  ) {}

  /** The result in short: an error code, a boolean, "registration", "conflict" or "pending". */
  get outcome(): string | boolean {
    const { answer } = this;
    if (answer === undefined) return "pending";
    if (answer.kind === "error") return answer.error.code;
    return answer.kind === "flag" ? answer.value : answer.kind;
  }
}

/**
 * One node's state machine for a scope, with a record of its effects. Every action also delivers the messages it
 * causes.
 */
export class NameNode {
  readonly scope: ScopeMachine;
  readonly fetcher = new Fetcher(() => 0);
  readonly budgets: ScopeBudgets;
  readonly alive = new Set<Pid>();
  readonly suspects = new Set<NodeId>();
  readonly gone = new Set<NodeId>();
  readonly requests: Request[] = [];
  readonly notices: (Notice & { readonly pid: Pid })[] = [];
  readonly exits: { readonly pid: Pid; readonly reason: ExitReason }[] = [];
  readonly events: NameEvent[] = [];
  /** Name conflicts that are waiting for `resolve`. */
  readonly clashes: { readonly clash: string; readonly resolver: number; readonly details: Clash }[] = [];
  /** Ids of the conflict resolvers that are still registered. */
  readonly resolvers = new Set<number>();
  /** The holder of each name, as a watcher derives it from the events. */
  readonly watched = new Map<string, { readonly pid: Pid; readonly meta: unknown }>();
  isBusConnected = true;
  readonly #network: Network;
  #serials = 0;
  #handledExits = 0;

  constructor(
    readonly id: NodeId,
    network: Network,
    options: NodeOptions,
  ) {
    const clock = new HybridClock();
    this.#network = network;
    this.budgets = new ScopeBudgets({
      tables: new ByteBudget("tableBytes", options.tableBytes ?? Number.POSITIVE_INFINITY),
      served: new ByteBudget("inboundBytes", options.inboundBytes ?? Number.POSITIVE_INFINITY),
    });
    this.scope = new ScopeMachine(options.scope ?? "default", {
      node: {
        self: id,
        isAlive: (pid) => this.alive.has(pid),
        isSuspect: (node) => this.suspects.has(node),
        isGone: (node) => this.gone.has(node),
        roundTripMs: () => 0,
        resumedAtMs: () => 0,
        isStarting: () => false,
        busConnected: () => this.isBusConnected,
        nextStamp: () => clock.next({ monotonicMs: network.nowMs, wallMs: network.nowMs }),
      },
      limits: {
        arbiterTimeoutMs: ARBITER_TIMEOUT_MS,
        resolverMs: RESOLVER_MS,
        namesPerNode: 1_000,
        ...options,
      },
      budgets: this.budgets,
      fetcher: this.fetcher,
      namesHere: () => this.table.sizeOf(id),
      emit: (effect) => this.#record(effect),
      wrote: () => {},
    });
    this.scope.names.watched = true;
  }

  get table() {
    return this.scope.names.table;
  }

  holder(name: string): Pid | undefined {
    return this.table.whereis(name)?.pid;
  }

  spawn(): Pid {
    this.#serials += 1;
    const pid = makePid(this.id, this.#serials);
    this.alive.add(pid);
    return pid;
  }

  exit(pid: Pid, reason: ExitReason = { kind: "normal" }): void {
    this.act((nowMs) => this.#end(pid, reason, nowMs));
  }

  register(
    name: string,
    pid: Pid,
    { meta, takeover = false, resolver = 0 }: { meta?: unknown; takeover?: boolean; resolver?: number } = {},
  ): Request {
    if (resolver !== 0) this.resolvers.add(resolver);
    const fields = { name, pid, meta: metaOf(meta), takeover, resolver };
    return this.#command((request) => ({ kind: "register", request, ...fields }));
  }

  /** Registers the name for a new process on this node. */
  hold(name: string, options?: Parameters<NameNode["register"]>[2]): Pid {
    const pid = this.spawn();
    expect(this.register(name, pid, options).outcome).toBe("registration");
    return pid;
  }

  update(name: string, meta: unknown, revision = this.table.whereis(name)?.revision ?? ""): Request {
    return this.#command((request) => ({ kind: "updateName", request, name, revision, meta: metaOf(meta) }));
  }

  transfer(name: string, to: Pid): Request {
    return this.#command((request) => ({ kind: "transfer", request, name, to }));
  }

  unregister(name: string, pid?: Pid): Request {
    return this.#command((request) => ({ kind: "unregister", request, name, pid }));
  }

  /** Supplies the resolver's verdict for the oldest pending name conflict. */
  resolve(outcome: ResolverOutcome): void {
    const next = this.clashes.shift();
    if (next === undefined) throw new Error(`${this.id} has no clash to resolve`);
    this.act((nowMs) => this.scope.resolved(next.clash, outcome, nowMs));
  }

  act(action: (nowMs: number) => void): void {
    this.step(action);
    this.#network.flow();
  }

  /** Like `act`, but leaves the messages in flight. */
  step(action: (nowMs: number) => void): void {
    const { nowMs } = this.#network;
    action(nowMs);
    for (let exit = this.exits[this.#handledExits]; exit; exit = this.exits[this.#handledExits]) {
      this.#handledExits += 1;
      this.#end(exit.pid, exit.reason, nowMs);
    }
    this.scope.log.flush();
  }

  receive(from: NodeId, message: ClusterMessage): void {
    this.step((nowMs) => {
      switch (message.kind) {
        case "operations":
        case "need":
        case "snapshot":
        case "snapshotMore":
          return this.scope.replicationMessage(from, message, nowMs);
        default:
          return this.scope.nameMessage(from, message as NameMessage, nowMs);
      }
    });
  }

  #end(pid: Pid, reason: ExitReason, nowMs: number): void {
    if (this.alive.delete(pid)) this.scope.processExited(pid, serialOfPid(pid), reason, nowMs);
  }

  #command(make: (request: number) => NameCommand): Request {
    const request: Request = new Request(this.requests.length + 1, () => {
      request.isAbandoned = true;
      this.act((nowMs) => this.scope.abandon(request.id, nowMs));
    });
    this.requests.push(request);
    this.act((nowMs) => this.scope.command({ ...make(request.id), scope: this.scope.log.scope }, nowMs));
    return request;
  }

  #record(effect: ScopeEffect): void {
    switch (effect.kind) {
      case "send":
        // As on a real node, only claims and grants may overtake unsent log entries.
        if (effect.message.kind !== "claim" && effect.message.kind !== "granted") this.scope.log.flush();
        this.#network.post(this, effect.to, effect.message);
        return;
      case "broadcast":
        this.#network.post(this, undefined, effect.message);
        return;
      case "answer": {
        const request = this.requests[effect.request - 1];
        if (request?.outcome !== "pending" || request.isAbandoned)
          throw new Error("an answer without a caller");
        request.answer = effect.answer;
        return;
      }
      case "exit":
        this.exits.push({ pid: effect.pid, reason: effect.reason });
        return;
      case "notify":
        this.notices.push({ ...effect.notice, pid: effect.pid });
        return;
      case "resolve":
        this.clashes.push(effect);
        return;
      case "forgetResolver":
        if (!this.resolvers.delete(effect.resolver)) throw new Error(`no resolver ${effect.resolver}`);
        return;
      case "nameEvent":
        this.#watch(effect.event);
    }
  }

  #watch(event: NameEvent): void {
    this.events.push(event);
    if (!("registration" in event)) return;
    const { name, pid, meta } = event.registration;
    if (this.watched.get(name)?.pid !== (event.kind === "registered" ? undefined : pid))
      throw new Error(`the event "${event.kind}" of ${name} contradicts the events before it`);
    if (event.kind === "unregistered") this.watched.delete(name);
    else this.watched.set(name, { pid, meta });
  }
}
