import type { NameCommand } from "../../../src/global/commands/local-commands.ts";
import type { ExitReason } from "../../../src/kernel/exit-reason.ts";
import { makePid, type NodeId, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import { HybridClock } from "../../../src/kernel/time/hybrid-logical-clock.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { ScopeBudgets } from "../../../src/machine/budgets.ts";
import { type ClusterMessage, clusterMessages } from "../../../src/machine/protocol.ts";
import { type ScopeEffect, ScopeMachine } from "../../../src/machine/scope-machine.ts";
import { Fetcher } from "../../../src/replication/fetcher.ts";
import type { Clash } from "../../../src/resolve/types.ts";

/** What one test node sends to another: encoded scope messages, or a simplified handshake. */
export type Packet =
  | { readonly kind: "messages"; readonly bytes: Uint8Array; readonly isRepair: boolean }
  /** `nonce` requests a reply, and `echo` returns the receiver's latest nonce. 0 means not set. */
  | { readonly kind: "hello"; readonly nonce: number; readonly echo: number };

export interface ScopeNodePort {
  nowMs(): number;
  post(to: NodeId, packet: Packet): void;
  postToAll(packet: Packet): void;
}

interface Unresolved {
  readonly clash: string;
  readonly details: Clash;
}

const SCOPE = "default";

/** One scope state machine with stubs for membership and I/O. It accepts messages only after a completed handshake. */
export class ScopeNode {
  readonly scope: ScopeMachine;
  readonly fetcher = new Fetcher(() => 0);
  readonly unresolved: Unresolved[] = [];
  readonly pids: Pid[] = [];
  /** The expected memberships of this node's processes: group, then pid, then join count. */
  readonly joined = new Map<string, Map<Pid, number>>();
  unanswered = 0;
  readonly #port: ScopeNodePort;
  readonly #up = new Set<NodeId>();
  readonly #gone = new Set<NodeId>();
  readonly #nonces = new Map<NodeId, number>();
  readonly #hlc = new HybridClock();
  readonly #ending: { readonly pid: Pid; readonly reason: ExitReason }[] = [];
  #serials = 0;
  #requests = 0;

  constructor(
    readonly id: NodeId,
    port: ScopeNodePort,
  ) {
    this.#port = port;
    this.scope = new ScopeMachine(SCOPE, {
      node: {
        self: id,
        isAlive: (pid) => this.pids.includes(pid),
        isSuspect: () => false,
        isGone: (node) => this.#gone.has(node),
        roundTripMs: () => 0,
        resumedAtMs: () => 0,
        isStarting: () => false,
        busConnected: () => true,
        nextStamp: () => this.#hlc.next({ monotonicMs: port.nowMs(), wallMs: port.nowMs() }),
      },
      limits: { arbiterTimeoutMs: 3_000, resolverMs: 60_000, namesPerNode: 1_000 },
      budgets: new ScopeBudgets(),
      fetcher: this.fetcher,
      namesHere: () => this.scope.names.table.sizeOf(id),
      emit: (effect) => this.#carryOut(effect),
      wrote: () => {},
    });
  }

  /** Only a node that has joined may run name commands. On a real node, membership enforces this. */
  get mayRegister(): boolean {
    return this.scope.names.membership.joined;
  }

  isUp(node: NodeId): boolean {
    return this.#up.has(node);
  }

  spawn(): Pid {
    this.#serials += 1;
    const pid = makePid(this.id, this.#serials);
    this.pids.push(pid);
    return pid;
  }

  command(make: (request: number) => NameCommand): void {
    this.#requests += 1;
    this.unanswered += 1;
    this.scope.command({ ...make(this.#requests), scope: SCOPE }, this.#port.nowMs());
    this.#endStep();
  }

  exit(pid: Pid): void {
    this.#ending.push({ pid, reason: { kind: "normal" } });
    this.#endStep();
  }

  join(group: string, pid: Pid): void {
    const members = this.joined.get(group) ?? new Map<Pid, number>();
    this.joined.set(group, members.set(pid, (members.get(pid) ?? 0) + 1));
    this.scope.command(
      { kind: "join", scope: SCOPE, group, pids: [pid], meta: Value.undefined },
      this.#port.nowMs(),
    );
    this.scope.log.flush();
  }

  leave(group: string, pid: Pid): void {
    const members = this.joined.get(group);
    const joins = members?.get(pid) ?? 0;
    if (joins > 1) members?.set(pid, joins - 1);
    else members?.delete(pid);
    this.scope.command({ kind: "leave", scope: SCOPE, group, pids: [pid] }, this.#port.nowMs());
    this.scope.log.flush();
  }

  beat(): void {
    const { position } = this.scope;
    const digest = this.scope.digestOf(this.id);
    this.#port.postToAll(
      packetOf({ kind: "beat", logs: [{ scope: SCOPE, position, digest }], clockMs: undefined }),
    );
  }

  tick(): void {
    this.fetcher.tick(this.#port.nowMs());
    this.scope.tick(this.#port.nowMs());
    this.#endStep();
  }

  /** Supplies the resolver's verdict for the oldest pending name conflict. */
  resolveOne(): void {
    const next = this.unresolved.shift();
    const winner = next?.details.contenders[0]?.pid;
    if (next === undefined || winner === undefined) return;
    const outcome = { kind: "keep", winner, meta: undefined, losers: "exit" } as const;
    this.scope.names.resolved(next.clash, outcome, this.#port.nowMs());
    this.scope.processPending(this.#port.nowMs());
    this.#endStep();
  }

  greet(node: NodeId): void {
    if (!this.#up.has(node)) this.#port.post(node, { kind: "hello", nonce: this.#nonceFor(node), echo: 0 });
  }

  giveUp(node: NodeId): void {
    if (!this.#up.delete(node)) return;
    this.#gone.add(node);
    // Changes the nonce, so that a late reply to an earlier handshake is rejected.
    this.#nonces.set(node, this.#nonceFor(node) + 1);
    this.scope.peerDown(node, { kind: "nodeDown", node, cause: "silent" }, this.#port.nowMs());
    this.#endStep();
  }

  receive(from: NodeId, packet: Packet): void {
    if (packet.kind === "hello") this.#hello(from, packet.nonce, packet.echo);
    else if (this.#up.has(from))
      for (const message of clusterMessages.decodeAll(packet.bytes)) this.#message(from, message);
    this.#endStep();
  }

  #hello(from: NodeId, nonce: number, echo: number): void {
    if (this.#up.has(from)) {
      if (nonce === 0) return;
      this.#port.post(from, { kind: "hello", nonce: 0, echo: nonce });
      this.scope.peerRejoined(from, this.#port.nowMs());
    } else if (echo === this.#nonceFor(from)) {
      if (nonce !== 0) this.#port.post(from, { kind: "hello", nonce: 0, echo: nonce });
      this.#up.add(from);
      this.#gone.delete(from);
      this.scope.peerUp(from, this.#port.nowMs());
    } else if (nonce !== 0) {
      this.#port.post(from, { kind: "hello", nonce: this.#nonceFor(from), echo: nonce });
    }
  }

  #nonceFor(node: NodeId): number {
    return this.#nonces.get(node) ?? 1;
  }

  #message(from: NodeId, message: ClusterMessage): void {
    const nowMs = this.#port.nowMs();
    switch (message.kind) {
      case "operations":
      case "need":
      case "snapshot":
      case "snapshotMore":
        this.scope.replicationMessage(from, message, nowMs);
        return;
      case "beat":
        for (const log of message.logs) this.scope.log.beat(from, log.position, log.digest, nowMs);
        return;
      default:
        if (isOfNames(message)) this.scope.nameMessage(from, message, nowMs);
    }
  }

  /** Executes an effect of the last step, such as sending a message. */
  #carryOut(effect: ScopeEffect): void {
    switch (effect.kind) {
      case "send":
        if (effect.message.kind !== "claim" && effect.message.kind !== "granted") this.scope.log.flush();
        if (this.#up.has(effect.to)) this.#port.post(effect.to, packetOf(effect.message));
        return;
      case "broadcast":
        this.#port.postToAll(packetOf(effect.message));
        return;
      case "answer":
        this.unanswered -= 1;
        return;
      case "exit":
        this.#ending.push(effect);
        return;
      case "resolve":
        this.unresolved.push(effect);
        return;
    }
  }

  #endStep(): void {
    for (let ended = this.#ending.shift(); ended !== undefined; ended = this.#ending.shift()) {
      const { pid, reason } = ended;
      const index = this.pids.indexOf(pid);
      if (index < 0) continue;
      this.pids.splice(index, 1);
      for (const members of this.joined.values()) members.delete(pid);
      this.scope.processExited(pid, serialOfPid(pid), reason, this.#port.nowMs());
    }
    this.scope.log.flush();
  }
}

type NameMessage = Parameters<ScopeMachine["nameMessage"]>[1];

function isOfNames(message: ClusterMessage): message is NameMessage {
  return "scope" in message && message.scope === SCOPE;
}

function packetOf(message: ClusterMessage): Packet {
  const isRepair = message.kind === "snapshot" || (message.kind === "operations" && message.answer);
  return { kind: "messages", bytes: clusterMessages.encode(message), isRepair };
}
