import type { ByteBudget } from "../kernel/byte-budget.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import { type NodeId, nodeOfPid, type Pid } from "../kernel/ids.ts";
import { showMeta } from "../kernel/value.ts";
import type { Written } from "../replication/messages.ts";
import type { Contender, Verdict } from "../resolve/types.ts";
import { Arbiter } from "./arbiter.ts";
import { ArbiterMembership } from "./arbiter-membership.ts";
import { Claimer } from "./claimer.ts";
import { ClashCoordinator, type ResolverOutcome } from "./clash-coordinator.ts";
import { ClashParticipant } from "./clash-participant.ts";
import type { NameContext, NameCounts, ReadableNameTable } from "./context.ts";
import { HeardClashes } from "./heard-clashes.ts";
import { LocalCommands, type NameCommand } from "./local-commands.ts";
import type { NameMessage } from "./messages.ts";
import { type HolderChange, sameRegistration, toRegistration } from "./name-entry.ts";
import type { NameEnd, NameOperation, NamePut, SettledClash } from "./name-ops.ts";
import { NameTable, type NameTablePort } from "./name-table.ts";
import { OwnVerdicts } from "./own-verdicts.ts";
import { Owner } from "./owner.ts";
import { RemoteCommands } from "./remote-commands.ts";
import type { Task } from "./task.ts";
import type { NameEvent, UnregisterReason } from "./types.ts";

/** The available names of one scope on one node. */
export class NameMachine {
  readonly counts: NameCounts = {
    clashes: 0,
    resolverRuns: 0,
    resolverFailures: 0,
    resolverTimeouts: 0,
    pins: 0,
    purged: 0,
    refused: 0,
    granted: 0,
  };
  /** Whether anyone wants events. */
  watched = false;
  readonly #table: NameTable;
  readonly #context: NameContext & { nowMs: number };
  readonly membership: ArbiterMembership;
  readonly #arbiter: Arbiter;
  readonly #claimer: Claimer<Task>;
  readonly #owner: Owner;
  readonly #remoteCommands: RemoteCommands;
  readonly #participant: ClashParticipant;
  readonly #coordinator: ClashCoordinator;
  readonly #localCommands: LocalCommands;
  readonly #heardClashes = new HeardClashes();
  readonly #verdicts = new OwnVerdicts();
  /** Names to look at again before this step ends. */
  readonly #touched: string[] = [];
  /** How many of them have been. */
  #looked = 0;
  /** Messages of this node to itself. */
  readonly #toSelf: NameMessage[] = [];
  #scopeResolver = 0;
  /** Until two first hold one name, nobody decides or promises anything. */
  #hasClashed = false;

  /** @param namesHere entries that this node has in all its scopes */
  constructor(
    { node, log, limits, emit }: Pick<NameContext, "node" | "log" | "limits" | "emit">,
    namesHere: () => number,
    budgets: { readonly tables: ByteBudget; readonly served: ByteBudget },
  ) {
    this.#table = this.#makeTable(log, budgets.tables);
    const context: NameContext & { nowMs: number } = {
      ...{ node, log, limits, emit, counts: this.counts, nowMs: 0 },
      table: this.#table,
      send: (to, message) => {
        if (to === node.self) this.#toSelf.push(message);
        else emit({ kind: "send", to, message });
      },
    };
    this.#context = context;
    this.membership = new ArbiterMembership(context, () => this.#claimer.oldestView());
    this.#arbiter = new Arbiter(context, (claim) => this.#claimer.isOpen(claim));
    this.#claimer = new Claimer<Task>(context, this.membership, this.#arbiter, (task, end) => {
      this.counts[end.kind] += 1;
      return this.#owner.claimEnded(task, end);
    });
    this.#owner = new Owner(
      context,
      this.#claimer,
      (to, { name, meta, owner, id }, done) =>
        this.#remoteCommands.ask(
          nodeOfPid(to),
          { kind: "adopt", name, pid: to, meta, from: { owner, id } },
          context.nowMs,
          done,
        ),
      namesHere,
    );
    this.#remoteCommands = new RemoteCommands(context, this.membership, this.#owner, budgets.served);
    this.#participant = new ClashParticipant(context, this.#owner);
    this.#coordinator = new ClashCoordinator(context, this.#owner, () => this.#scopeResolver);
    this.#localCommands = new LocalCommands(context, this.#owner, this.#remoteCommands);
  }

  get table(): ReadableNameTable {
    return this.#table;
  }

  /** The latest that other nodes wrote because this one asked for it, by their logs. */
  get written(): ReadonlyMap<NodeId, number> {
    return this.#localCommands.written;
  }

  /** Sizes now, for the counters. */
  get sizes(): {
    readonly claims: number;
    /** Names that claims wait for at this arbiter. Called so in `NodeStats.cluster`, which programs read. */
    readonly dockets: number;
    readonly decisions: number;
    readonly strayPromises: number;
    readonly requests: number;
    /** Names that commands are under way for, whoever gave them, at this owner. */
    readonly commands: number;
    readonly endedAhead: number;
  } {
    return {
      claims: this.#claimer.size,
      dockets: this.#arbiter.size,
      decisions: this.#coordinator.size,
      strayPromises: this.#participant.stray,
      requests: this.#localCommands.size,
      commands: this.#owner.size,
      endedAhead: this.table.endedAhead,
    };
  }

  useResolver(resolver: number): void {
    if (this.#scopeResolver !== 0 && this.#scopeResolver !== resolver)
      this.#context.emit({ kind: "forgetResolver", resolver: this.#scopeResolver });
    this.#scopeResolver = resolver;
  }

  /** Whether a command given before this request has not been answered yet. */
  isBusyBefore(request: number): boolean {
    return this.#localCommands.isBusyBefore(request);
  }

  suspicionChanged(nowMs: number): void {
    this.#begin(nowMs);
    this.membership.suspicionChanged();
    this.#finish();
  }

  /** One that a caller on this node gave. */
  command(command: NameCommand, nowMs: number): void {
    this.#begin(nowMs);
    this.#localCommands.give(command);
    this.#finish();
  }

  /** The caller does not wait any more. */
  abandon(request: number, nowMs: number): void {
    this.#begin(nowMs);
    this.#localCommands.abandon(request);
    this.#finish();
  }

  message(from: NodeId, message: NameMessage, nowMs: number): void {
    this.#begin(nowMs);
    this.#message(from, message);
    this.#finish();
  }

  apply(owner: NodeId, sequence: number, operation: NameOperation): void {
    if (operation.kind === "namePut" && operation.settled !== undefined) {
      this.#tellClash(operation);
      if (owner === this.#context.node.self)
        this.#verdicts.keep(operation.name, operation, operation.settled);
    }
    this.#table.apply(owner, sequence, operation);
    if (operation.kind !== "exit" && operation.successor !== undefined) {
      const { name, successor } = operation;
      if (!this.#context.log.follows(successor.owner) && successor.owner !== this.#context.node.self)
        this.#claimer.heldBy(name, successor, this.#context.nowMs);
    }
    if (operation.kind === "namePut" && operation.claim !== 0)
      this.#arbiter.written(owner, operation.name, operation.claim);
  }

  /** For a snapshot: with the clashes that these entries came out of, for whoever was out of reach then. */
  ownEntries(): readonly Written<NamePut>[] {
    const entries = this.#table.entriesOf(this.#context.node.self);
    if (this.#verdicts.isEmpty) return entries;
    return entries.map((entry) => {
      const settled = this.#verdicts.of(entry);
      if (settled === undefined) return entry;
      return { sequence: entry.sequence, operation: { ...entry.operation, settled } };
    });
  }

  reset(owner: NodeId, upTo: number, entries: readonly Written<NamePut>[]): void {
    for (const { operation } of entries) this.#tellClash(operation);
    this.#table.reset(owner, upTo, entries);
    for (const { operation } of entries) this.#arbiter.written(owner, operation.name, operation.claim);
  }

  /** @param upTo undefined: more is to come */
  extend(owner: NodeId, upTo: number | undefined, entries: readonly Written<NamePut>[]): void {
    for (const { operation } of entries) this.#tellClash(operation);
    this.#table.extend(owner, entries);
    if (upTo !== undefined) this.#table.complete(owner, upTo);
    for (const { operation } of entries) this.#arbiter.written(owner, operation.name, operation.claim);
  }

  /** A log went further. Called when everything in it is applied. */
  advanced(owner: NodeId, nowMs: number): void {
    this.#begin(nowMs);
    this.#arbiter.advanced(owner, this.#context.log.positionOf(owner), nowMs);
    this.#finish();
  }

  peerUp(node: NodeId, nowMs: number): void {
    this.#begin(nowMs);
    this.#remoteCommands.peerUp(node);
    this.membership.peerUp(node, nowMs);
    this.#finish();
  }

  /** It had lost us, and knows nothing of what was agreed before. */
  peerRejoined(node: NodeId, nowMs: number): void {
    this.#begin(nowMs);
    this.#arbiter.peerDown(node, nowMs);
    this.#participant.peerDown(node);
    this.membership.peerUp(node, nowMs);
    this.#claimer.peerDown(node, nowMs);
    this.#finish();
  }

  peerDown(node: NodeId, reason: ExitReason, nowMs: number): void {
    this.#begin(nowMs);
    this.counts.purged += this.#table.purge(node, { kind: "ended", reason });
    this.membership.peerDown(node);
    this.#participant.peerDown(node);
    this.#arbiter.peerDown(node, nowMs);
    this.#claimer.peerDown(node, nowMs);
    this.#remoteCommands.peerDown(node);
    this.#localCommands.written.delete(node);
    this.#owner.sweep();
    this.#coordinator.sweep();
    this.#localCommands.wakeAll();
    this.#finish();
  }

  /** A process of this node ends. True when entries of it are left, for the `exit` operation to take away. */
  prepareExit(pid: Pid, reason: ExitReason): boolean {
    return this.#owner.prepareExit(pid, reason);
  }

  resolved(clash: string, outcome: ResolverOutcome, nowMs: number): void {
    this.#begin(nowMs);
    this.#coordinator.resolved(clash, outcome, nowMs);
    this.#finish();
  }

  leave(nowMs: number): void {
    this.#begin(nowMs);
    this.membership.leave(nowMs);
    this.#finish();
  }

  tick(nowMs: number): void {
    this.#begin(nowMs);
    this.membership.tick(nowMs);
    this.#claimer.tick(nowMs);
    this.#arbiter.tick(nowMs);
    this.#remoteCommands.tick(nowMs);
    // Not at every step of a log: each time it looks at all there are.
    this.#owner.sweep();
    this.#coordinator.tick(nowMs);
    this.#localCommands.wakeAll();
    this.#finish();
  }

  /** Looks at what changed until nothing is left to look at. */
  settle(nowMs: number): void {
    this.#begin(nowMs);
    this.#finish();
  }

  #begin(nowMs: number): void {
    this.#context.nowMs = nowMs;
  }

  /** Looks at what the step has changed, until nothing is left to look at. */
  #finish(): void {
    const touched = this.#touched;
    while (this.#looked < touched.length || this.#toSelf.length > 0) {
      while (this.#looked < touched.length) {
        this.#looked += 1;
        this.#look(touched[this.#looked - 1] as string);
      }
      const next = this.#toSelf.shift();
      if (next !== undefined) this.#message(this.#context.node.self, next);
    }
    if (this.#looked > 0) {
      touched.length = 0;
      this.#looked = 0;
    }
    this.membership.review();
    this.#localCommands.review();
  }

  #look(name: string): void {
    const { nowMs } = this.#context;
    this.#owner.nameTouched(name);
    this.#localCommands.wake(name);
    if (!this.#verdicts.isEmpty) this.#verdicts.review(name, this.#owner.entry(name));
    if (!this.#hasClashed) this.#hasClashed = this.table.visible(name).length > 1;
    if (this.#hasClashed) this.#participant.nameTouched(name);
    this.#arbiter.nameTouched(name, nowMs);
    if (this.#hasClashed) this.#coordinator.nameTouched(name, nowMs);
  }

  #message(from: NodeId, message: NameMessage): void {
    const nowMs = this.#context.nowMs;
    switch (message.kind) {
      case "joinAsk":
      case "joinAck":
      case "active":
      case "activeAsk":
      case "leaving":
      case "leaveAck":
      case "leaveSync":
      case "leaveSynced":
        this.membership.message(from, message, nowMs);
        return;
      case "claim": {
        const { claim, name, takeover, expect, seen } = message;
        this.#arbiter.ask({ from, claim, name, takeover, expect, seen }, nowMs);
        return;
      }
      case "claimReleased":
        this.#arbiter.release(from, message.claim, message.name, nowMs);
        return;
      case "confirm":
        this.#confirm(from, message);
        return;
      case "confirmed":
        this.#arbiter.confirmed(from, message, nowMs);
        return;
      case "granted":
      case "refused":
      case "queued":
        this.#claimer.message(from, message, nowMs);
        return;
      case "promise":
      case "unpromise":
      case "pin":
        this.#hasClashed = true;
        this.#participant.message(from, message);
        return;
      case "promised":
      case "pinned":
      case "promiseCheck":
        this.#coordinator.message(from, message, nowMs);
        return;
      case "request":
      case "response":
      case "requestAbandoned":
      case "requestWithdrawn":
        this.#remoteCommands.message(from, message);
        return;
      default:
        message satisfies never;
    }
  }

  /** An arbiter asks about an entry, or an open claim, of this node. */
  #confirm(from: NodeId, message: Extract<NameMessage, { kind: "confirm" }>): void {
    const { scope, name, id, claim } = message;
    const stands = claim === 0 ? this.#owner.entry(name)?.id === id : this.#claimer.isOpen(claim);
    this.#context.send(from, {
      kind: "confirmed",
      scope,
      name,
      id,
      claim,
      stands,
      position: this.#context.log.positionOf(this.#context.node.self),
    });
  }

  #makeTable(log: NameContext["log"], budget: ByteBudget): NameTable {
    const port: NameTablePort = {
      holderChanged: this.#holderChanged,
      nameTouched: (name, isNew) => {
        // A lone holder supersedes nobody and clashes with nobody.
        if (isNew && !this.#hasClashed && !this.#arbiter.isWanted(name)) return;
        // Often the same one several times in a row, which is looked at once.
        const isDue = this.#looked < this.#touched.length && this.#touched.at(-1) === name;
        if (!isDue) this.#touched.push(name);
      },
      positionOf: (owner) => (log.follows(owner) ? log.positionOf(owner) : Number.POSITIVE_INFINITY),
    };
    return new NameTable(port, budget);
  }

  #tellClash({ name, settled }: NamePut): void {
    if (settled !== undefined && this.#heardClashes.isNews(settled) && this.watched)
      this.#event(clashEvent(name, settled));
  }

  #event(event: NameEvent): void {
    this.#context.emit({ kind: "nameEvent", scope: this.#context.log.scope, event });
  }

  readonly #holderChanged = (change: HolderChange): void => {
    if (!this.watched) return;
    const { before, after } = change;
    if (before !== undefined && after !== undefined && sameRegistration(before, after)) {
      if (!before.meta.equals(after.meta))
        this.#event({ kind: "updated", registration: toRegistration(after) });
      return;
    }
    if (before !== undefined) {
      this.#event({
        kind: "unregistered",
        registration: toRegistration(before),
        reason: toReason(change.end),
      });
    }
    if (after !== undefined) this.#event({ kind: "registered", registration: toRegistration(after) });
  };
}

function toReason(end: NameEnd): UnregisterReason {
  return end.kind === "ended" ? end.reason : end;
}

function clashEvent(name: string, settled: SettledClash): NameEvent {
  const contenders: Contender[] = settled.contenders.map(({ pid, meta, stamp, revision }) => {
    const node = nodeOfPid(pid);
    const revisionThere = `${node}:${revision}`;
    return showMeta({ name, pid, meta: undefined, node, revision: revisionThere, registeredAt: stamp }, meta);
  });
  const verdict: Verdict =
    settled.winner === undefined || settled.losers === "none"
      ? { keep: "none", notify: true }
      : { keep: settled.winner, losers: settled.losers };
  return { kind: "clash", name, contenders, verdict };
}
