import { BoundedQueue } from "../kernel/collections/bounded-queue.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import { type NodeId, nodeOfPid, type Pid } from "../kernel/ids.ts";
import type { ByteBudget } from "../kernel/memory/byte-budget.ts";
import type { Gauges } from "../kernel/telemetry/gauges.ts";
import { exposeMeta } from "../kernel/values/value.ts";
import type { SequencedOp } from "../replication/messages.ts";
import { LazyTableEffect } from "../replication/table-event.ts";
import type { Contender, Verdict } from "../resolve/types.ts";
import { Arbiter } from "./arbiter/arbiter.ts";
import { ArbiterMembership } from "./arbiter/arbiter-membership.ts";
import { Claimer } from "./arbiter/claimer.ts";
import { ClashCoordinator, type ResolverReport } from "./clash/clash-coordinator.ts";
import { ClashParticipant } from "./clash/clash-participant.ts";
import { OwnVerdicts } from "./clash/own-verdicts.ts";
import { SeenClashes } from "./clash/seen-clashes.ts";
import { LocalCommands, type NameCommand } from "./commands/local-commands.ts";
import { Owner } from "./commands/owner.ts";
import { RemoteCommands } from "./commands/remote-commands.ts";
import type { Task } from "./commands/task.ts";
import { type NameContext, NameCounts, type ReadableNameTable } from "./context.ts";
import type { NameMessage } from "./messages.ts";
import { OwnEntries } from "./own-entries.ts";
import {
  type HolderChange,
  type NameEntry,
  pidOf,
  sameRegistration,
  toRegistration,
} from "./table/name-entry.ts";
import type { NameEnd, NameOperation, NamePut, SettledClash } from "./table/name-ops.ts";
import { NameTable, type NameTablePort } from "./table/name-table.ts";
import type { NameEvent, UnregisterReason } from "./types.ts";

/** A purge of more names reports them in batches. It is the default of `limits.watchQueue`, up to which a watcher takes them all. */
const LARGE_PURGE = 10_000;

/** State machine for the names (AP) of one scope on one node. It passes each input to one of its components. */
export class NameMachine {
  readonly counts = new NameCounts();
  /** True if the scope's names have a watcher. Events are emitted only then. */
  watched = false;
  readonly #table: NameTable;
  readonly #context: NameContext & { nowMs: number };
  readonly membership: ArbiterMembership;
  readonly #arbiter: Arbiter;
  readonly #claimer: Claimer<Task>;
  readonly #entries: OwnEntries;
  readonly #owner: Owner;
  readonly #remoteCommands: RemoteCommands;
  readonly #participant: ClashParticipant;
  readonly #coordinator: ClashCoordinator;
  readonly #localCommands: LocalCommands;
  readonly #seenClashes = new SeenClashes();
  readonly #verdicts = new OwnVerdicts();
  /** Names that changed and must be re-examined before this step ends. */
  readonly #touched = new BoundedQueue<string>();
  #lastTouched = "";
  /** Queued messages from this node to itself. */
  readonly #toSelf = new BoundedQueue<NameMessage>();
  /** Set during a large purge. `batch` holds the entries of the last effect, if that is a batch. */
  #purge: { readonly end: NameEnd; batch: NameEntry[] | undefined } | undefined;
  #scopeResolver = 0;
  /** False until the first clash, so that the clash coordinator and participant can be skipped. */
  #hasClashed = false;

  /** @param namesHere returns the number of entries that this node has in all its scopes */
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
    this.#arbiter = new Arbiter(context, {
      isOpen: (claim) => this.#claimer.isOpen(claim),
      hasUnknownHolder: (name, nowMs) => this.#claimer.hasUnknownHolder(name, nowMs),
    });
    this.#claimer = new Claimer<Task>(context, this.membership, this.#arbiter, (task, end) => {
      this.counts[end.kind] += 1;
      return this.#owner.claimEnded(task, end);
    });
    this.#entries = new OwnEntries(context);
    this.#owner = new Owner(
      context,
      this.#entries,
      this.#claimer,
      (adopt, done) => this.#remoteCommands.request(nodeOfPid(adopt.pid), adopt, context.nowMs, done),
      namesHere,
    );
    this.#remoteCommands = new RemoteCommands(context, this.membership, this.#owner, budgets.served);
    this.#participant = new ClashParticipant(context, this.#entries);
    this.#coordinator = new ClashCoordinator(context, this.#entries, () => this.#scopeResolver);
    this.#localCommands = new LocalCommands(context, this.#owner, this.#remoteCommands);
  }

  get table(): ReadableNameTable {
    return this.#table;
  }

  /** For each other node, the log position of the last write that it made on this node's behalf. */
  get remoteWrites(): ReadonlyMap<NodeId, number> {
    return this.#localCommands.remoteWrites;
  }

  /** Current sizes of the internal tables, for the node's statistics. */
  get sizes() {
    return {
      claims: this.#claimer.size,
      /** Names with claims at this arbiter. The field name is public, in `NodeStats.cluster`. */
      dockets: this.#arbiter.size,
      decisions: this.#coordinator.size,
      strayPromises: this.#participant.strayPromises,
      requests: this.#localCommands.size,
      /** Names for which this node is running commands, from local or remote callers. */
      commands: this.#owner.size,
      endedAhead: this.table.endedAhead,
    };
  }

  useResolver(resolver: number): void {
    if (this.#scopeResolver !== 0 && this.#scopeResolver !== resolver)
      this.#context.emit({ kind: "forgetResolver", resolver: this.#scopeResolver });
    this.#scopeResolver = resolver;
  }

  /** True if a command submitted before this request is still unanswered. */
  hasPendingBefore(request: number): boolean {
    return this.#localCommands.hasPendingBefore(request);
  }

  suspicionChanged(nowMs: number): void {
    this.#beginStep(nowMs);
    this.membership.suspicionChanged();
    this.#finishStep();
  }

  /** Handles a command from a caller on this node. */
  command(command: NameCommand, nowMs: number): void {
    this.#beginStep(nowMs);
    this.#localCommands.submit(command);
    this.#finishStep();
  }

  /** Cancels a request whose caller has stopped waiting. */
  abandon(request: number, nowMs: number): void {
    this.#beginStep(nowMs);
    this.#localCommands.abandon(request);
    this.#finishStep();
  }

  message(from: NodeId, message: NameMessage, nowMs: number): void {
    this.#beginStep(nowMs);
    this.#message(from, message);
    this.#finishStep();
  }

  apply(owner: NodeId, sequence: number, operation: NameOperation): void {
    if (operation.kind === "namePut" && operation.settled !== undefined) {
      this.#emitClash(operation);
      if (owner === this.#context.node.self)
        this.#verdicts.record(operation.name, operation, operation.settled);
    } else if (!this.#verdicts.isEmpty && operation.kind !== "exit" && owner === this.#context.node.self) {
      this.#verdicts.dropIfEnded(operation.name, operation.kind === "namePut" ? operation : undefined);
    }
    this.#table.apply(owner, sequence, operation);
    if (operation.kind !== "exit" && operation.successor !== undefined) {
      const { name, successor } = operation;
      if (!this.#context.log.follows(successor.owner) && successor.owner !== this.#context.node.self)
        this.#claimer.noteUnknownHolder(name, successor, owner, this.#context.nowMs);
    }
    if (operation.kind === "namePut" && operation.claim !== 0)
      this.#arbiter.registrationApplied(owner, operation.name, operation.claim);
  }

  /** Returns this node's entries for a snapshot, with the verdicts of clashes they won, for nodes that were unreachable then. */
  ownEntries(only?: readonly string[]): readonly SequencedOp<NamePut>[] {
    const { self } = this.#context.node;
    const entries =
      only?.flatMap((name) => this.#table.entryOf(self, name) ?? []) ?? this.#table.entriesOf(self);
    if (this.#verdicts.isEmpty) return entries;
    return entries.map((entry) => {
      const settled = this.#verdicts.of(entry);
      if (settled === undefined) return entry;
      return { sequence: entry.sequence, operation: { ...entry.operation, settled } };
    });
  }

  reset(owner: NodeId, upTo: number, entries: readonly SequencedOp<NamePut>[]): void {
    for (const { operation } of entries) this.#emitClash(operation);
    this.#table.reset(owner, upTo, entries);
    for (const { operation } of entries)
      this.#arbiter.registrationApplied(owner, operation.name, operation.claim);
  }

  /** @param upTo the snapshot's log position, or undefined if more parts follow */
  applySnapshotPart(owner: NodeId, upTo: number | undefined, entries: readonly SequencedOp<NamePut>[]): void {
    for (const { operation } of entries) this.#emitClash(operation);
    this.#table.applySnapshotPart(owner, entries);
    if (upTo !== undefined) this.#table.finishSnapshot(owner, upTo);
    for (const { operation } of entries)
      this.#arbiter.registrationApplied(owner, operation.name, operation.claim);
  }

  /** Called after a batch of operations from the log of `owner` has been applied. */
  logAdvanced(owner: NodeId, nowMs: number): void {
    this.#beginStep(nowMs);
    this.membership.logAdvanced(owner, nowMs);
    this.#arbiter.logAdvanced(owner, this.#context.log.positionOf(owner), nowMs);
    this.#finishStep();
  }

  peerUp(node: NodeId, nowMs: number): void {
    this.#beginStep(nowMs);
    this.#remoteCommands.peerUp(node);
    this.membership.peerUp(node, nowMs);
    this.#finishStep();
  }

  /** Resets all state shared with a peer that had declared this node down and has now reconnected. */
  peerRejoined(node: NodeId, nowMs: number): void {
    this.#beginStep(nowMs);
    this.#arbiter.peerDown(node, nowMs);
    this.#participant.peerDown(node);
    this.membership.peerUp(node, nowMs);
    this.#claimer.peerDown(node, nowMs);
    this.#finishStep();
  }

  peerDown(node: NodeId, reason: ExitReason, nowMs: number): void {
    this.#beginStep(nowMs);
    const end: NameEnd = { kind: "ended", reason };
    if (this.#table.count(node) > LARGE_PURGE) this.#purge = { end, batch: undefined };
    this.counts.purged += this.#table.purge(node, end);
    this.#purge = undefined;
    this.membership.peerDown(node);
    this.#participant.peerDown(node);
    this.#arbiter.peerDown(node, nowMs);
    this.#claimer.peerDown(node, nowMs);
    this.#remoteCommands.peerDown(node);
    this.#localCommands.remoteWrites.delete(node);
    this.#entries.sweep();
    this.#owner.resumeQueues();
    this.#coordinator.sweep();
    this.#localCommands.wakeAll();
    this.#finishStep();
  }

  /** Prepares the exit of a local process. Returns true if it has entries left that the `exit` operation must remove. */
  prepareExit(pid: Pid, reason: ExitReason): boolean {
    return this.#entries.prepareExit(pid, reason);
  }

  resolved(clash: string, outcome: ResolverReport, nowMs: number): void {
    this.#beginStep(nowMs);
    this.#coordinator.resolved(clash, outcome, nowMs);
    this.#finishStep();
  }

  leave(nowMs: number): void {
    this.#beginStep(nowMs);
    this.membership.leave(nowMs);
    this.#finishStep();
  }

  tick(nowMs: number): void {
    this.#beginStep(nowMs);
    this.membership.tick(nowMs);
    this.#claimer.tick(nowMs);
    this.#arbiter.tick(nowMs);
    this.#remoteCommands.tick(nowMs);
    // Sweep on ticks rather than on every log entry, because a sweep scans all tombstones.
    this.#entries.sweep();
    this.#owner.resumeQueues();
    this.#coordinator.tick(nowMs);
    this.#localCommands.wakeAll();
    this.#finishStep();
  }

  /** Processes all pending name changes and messages to self. */
  processPending(nowMs: number): void {
    this.#beginStep(nowMs);
    this.#finishStep();
  }

  readGauges(gauges: Gauges): void {
    for (const part of [this.#table, this.#remoteCommands, this.#arbiter]) part.readGauges(gauges);
  }

  #beginStep(nowMs: number): void {
    this.#context.nowMs = nowMs;
  }

  /** Ends a step: processes changed names and messages to self until none are left. */
  #finishStep(): void {
    const touched = this.#touched;
    while (
      touched.length > 0 ||
      this.#toSelf.length > 0 ||
      (this.#hasClashed && this.#coordinator.beginNext(this.#context.nowMs))
    ) {
      for (let name = touched.shift(); name !== undefined; name = touched.shift()) this.#processName(name);
      const next = this.#toSelf.shift();
      if (next !== undefined) this.#message(this.#context.node.self, next);
    }
    this.membership.review();
    this.#localCommands.review();
  }

  #processName(name: string): void {
    const { nowMs } = this.#context;
    this.#entries.nameTouched(name);
    this.#owner.nameTouched(name);
    this.#localCommands.wake(name);
    if (!this.#verdicts.isEmpty) this.#verdicts.dropIfEnded(name, this.#entries.get(name));
    if (!this.#hasClashed) this.#hasClashed = this.#table.isContested(name);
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
        this.membership.claimedBy(from);
        this.#arbiter.handleClaim({ from, claim, name, takeover, expect, seen }, nowMs);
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

  /** Replies to an arbiter that asks whether a registration or claim of this node is still live. */
  #confirm(from: NodeId, message: Extract<NameMessage, { kind: "confirm" }>): void {
    const { scope, name, id, claim } = message;
    const stands = claim === 0 ? this.#entries.get(name)?.id === id : this.#claimer.isOpen(claim);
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
      nameTouched: (name, isAlone) => {
        // A name's only entry supersedes nothing and cannot clash.
        if (isAlone && !this.#hasClashed && !this.#arbiter.hasWaitingClaims(name)) return;
        // The same name often changes several times in a row. Queue it once.
        if (this.#touched.length === 0 || this.#lastTouched !== name) this.#touched.push(name);
        this.#lastTouched = name;
      },
      positionOf: (owner) => (log.follows(owner) ? log.positionOf(owner) : Number.POSITIVE_INFINITY),
    };
    return new NameTable(port, budget);
  }

  #emitClash({ name, settled, supersedes }: NamePut): void {
    if (settled !== undefined && this.#seenClashes.addIfNew(settled) && this.watched)
      this.#event(name, (clash) => clashEvent(name, clash, supersedes), settled, undefined);
  }

  #event<E, R>(name: string, toEvent: (entry: E, reason: R) => NameEvent, entry: E, reason: R): void {
    this.#context.emit(
      new LazyTableEffect("nameEvent", this.#context.log.scope, name, toEvent, entry, reason),
    );
  }

  /** Emits one effect for the `unregistered` events of the entries that this step adds to the returned array. */
  #emitBatch(end: NameEnd): NameEntry[] {
    const { scope } = this.#context.log;
    const entries: NameEntry[] = [];
    const at = (index: number) => {
      const entry = entries[index] as NameEntry;
      return new LazyTableEffect("nameEvent", scope, entry.name, unregisteredEvent, entry, end);
    };
    this.#context.emit({ kind: "nameEvents", scope, changes: { count: () => entries.length, at } });
    return entries;
  }

  readonly #holderChanged = ({ after, before, end, name }: HolderChange): void => {
    // `#processName` is skipped for a name that has a single entry.
    this.#localCommands.wake(name);
    if (!this.watched) return;
    if (this.#purge?.end === end && before !== undefined && after === undefined) {
      this.#purge.batch ??= this.#emitBatch(end);
      this.#purge.batch.push(before);
      return;
    }
    if (this.#purge !== undefined) this.#purge.batch = undefined;
    if (before !== undefined && after !== undefined && staysWithHolder(before, after)) {
      if (!before.meta.equals(after.meta)) this.#event(name, heldEvent, after, "updated");
      return;
    }
    if (before !== undefined) this.#event(name, unregisteredEvent, before, end);
    if (after !== undefined) this.#event(name, heldEvent, after, "registered");
  };
}

/** A holder that calls `reregister` gets a new registration, which watchers see as the same one. */
function staysWithHolder(before: NameEntry, after: NameEntry): boolean {
  return (
    sameRegistration(before, after) ||
    (after.recordedTakeover !== undefined && pidOf(before) === pidOf(after))
  );
}

function heldEvent(entry: NameEntry, kind: "registered" | "updated"): NameEvent {
  return { kind, registration: toRegistration(entry) };
}

function unregisteredEvent(entry: NameEntry, end: NameEnd): NameEvent {
  return { kind: "unregistered", registration: toRegistration(entry), reason: reasonOf(end) };
}

function reasonOf(end: NameEnd): UnregisterReason {
  if (end.kind === "released")
    return end.isEviction ? { kind: "released", evicted: true } : { kind: "released" };
  return end.kind === "ended" ? end.reason : end;
}

/** @param supersedes of the write that commits the verdict. It lists the losers last, and tells whether they are notified. */
function clashEvent(name: string, settled: SettledClash, supersedes: NamePut["supersedes"]): NameEvent {
  const contenders: Contender[] = settled.contenders.map(({ pid, meta, stamp, revision }) => {
    const node = nodeOfPid(pid);
    const remoteRevision = `${node}:${revision}`;
    return exposeMeta(
      { name, pid, meta: undefined, node, revision: remoteRevision, registeredAt: stamp },
      meta,
    );
  });
  const verdict: Verdict =
    settled.winner === undefined || settled.losers === "none"
      ? { keep: "none", notify: supersedes.at(-1)?.how !== "clashDropped" }
      : { keep: settled.winner, losers: settled.losers };
  return { kind: "clash", name, contenders, verdict };
}
