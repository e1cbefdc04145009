import { monotonicNow, within } from "../../kernel/clock.ts";
import {
  IndeterminateError,
  LeaseLostError,
  LimitExceededError,
  NameTakenError,
  NoQuorumError,
  type RollcallError,
  TimeoutError,
} from "../../kernel/errors.ts";
import { forgetOldest } from "../../kernel/forget-oldest.ts";
import { HashTable } from "../../kernel/hash-table.ts";
import { isNodeId, type NodeId, type Pid } from "../../kernel/ids.ts";
import { MalformedError } from "../../kernel/malformed.ts";
import { SetsByKey } from "../../kernel/sets-by-key.ts";
import { MAX_TOKEN } from "../../lease/limits.ts";
import type { LeaseStore } from "../../lease/port.ts";
import type { Refusal } from "../../lease/quorum/types.ts";
import type { Vote } from "../../lease/requests.ts";
import type { LeaseMessage } from "../../machine/lease-messages.ts";
import { clusterMessages } from "../../machine/protocol.ts";
import type { Deadlines } from "../../runtime/deadlines.ts";
import type { LogLimiter } from "../../runtime/log-limiter.ts";
import type { LocalProcess } from "../../runtime/process.ts";
import { type WaitOptions, wordsFor } from "../../runtime/waits.ts";
import { STATE } from "../../wire/frame.ts";
import type { NodeCore } from "../core.ts";
import { type LeaseStats, NO_LEASES } from "../stats.ts";
import { type CommandTable, LookupCommand, RegisterCommand, type Registering } from "./commands.ts";
import { LeaseDriver, type TellingEffect } from "./driver.ts";
import { encodeHolder, makeHolder, readHolder } from "./holder.ts";
import { keyOf, nameOfKey } from "./key.ts";
import { type HolderChange, KnownHolders } from "./known-holders.ts";
import { HeldLease, LeaseHandle, type LeaseHost } from "./lease.ts";
import { LeaseRoom } from "./lease-room.ts";
import { ASKED_AT_ONCE, BACKSTOP_MS, QUESTIONS_KEPT, RELEASE_MS } from "./limits.ts";
import type { StrictHolder } from "./types.ts";

export interface LeasesOptions {
  readonly core: NodeCore;
  readonly store: LeaseStore;
  readonly deadlines: Deadlines;
  readonly log: LogLimiter;
  onChange(scope: string, change: HolderChange): void;
}

/** Manages one node's strict names: the leases that its processes hold, and pending registrations, lookups and releases. */
export class Leases implements LeaseHost, CommandTable {
  readonly known: KnownHolders;
  readonly #options: LeasesOptions;
  readonly #driver: LeaseDriver;
  readonly #room: LeaseRoom;
  readonly #registering = new HashTable<number, RegisterCommand>();
  readonly #askedFor = new SetsByKey<Pid, RegisterCommand>();
  readonly #lookups = new Map<number, LookupCommand>();
  /** The resolve functions of pending releases, by command id. */
  readonly #releasing = new HashTable<number, () => void>();
  readonly #held = new HashTable<string, HeldLease>();
  readonly #byPid = new SetsByKey<Pid, HeldLease>();
  /** The node that each pending `leaseAsk` was sent to, by question id. */
  readonly #questions = new Map<number, NodeId>();
  #waiters = 0;
  /** Registrations that have not started, because `ASKED_AT_ONCE` others are in flight. */
  readonly #queue = new Set<RegisterCommand>();
  /** The number of registrations in flight, excluding those with `wait`. */
  #asking = 0;
  /** True while a batch of registrations is cancelled. No queued registration starts, since it may be cancelled next. */
  #isAbandoning = false;
  #lastCommand = 0;
  /** Lost leases whose processes have not been notified yet. */
  #lost: HeldLease[] = [];
  #closing: Promise<void> | undefined;
  readonly counts = { granted: 0, lost: 0, released: 0, noQuorum: 0, warnings: 0 };

  constructor(options: LeasesOptions) {
    const { core, log, store } = options;
    this.#options = options;
    this.#room = new LeaseRoom(core);
    this.known = new KnownHolders(options.onChange);
    this.#driver = new LeaseDriver({
      self: core.self,
      store,
      clock: core.clock,
      random: core.random.fork("leases"),
      carryOut: (effect) => this.#carryOut(effect),
      afterwards: (run) => core.pump.afterwards(run),
      onWarning: (server, message) => {
        this.counts.warnings += 1;
        core.logger.warn({ server, warning: message }, "A lease server reported a problem.");
      },
      onHeldUp: (reason) => log.warn({ reason }, "Strict names are not available yet."),
      onBug: (error, input) => {
        core.counts.bugs += 1;
        log.error({ error, input: input.kind }, "Bug in Rollcall. Please report it.");
      },
    });
  }

  get waits(): NodeCore["waits"] {
    return this.#options.core.waits;
  }

  get settings(): LeaseStore["settings"] {
    return this.#options.store.settings;
  }

  /** Connects to the lease servers when the node joins, unless the store connects on first use. */
  open(): void {
    if (this.#options.store.opensLate !== true) this.#driver.open();
  }

  /** @throws LimitExceededError, the signal's reason, BusClosedError */
  async register(request: Registering, wait: WaitOptions): Promise<LeaseHandle> {
    const { isWaiting, name, scope } = request;
    this.#checkCommands(wait);
    this.#room.checkRegister(request, this.#held.size + this.#registering.size, this.#waiters);
    const key = keyOf(scope, name);
    this.#driver.open();
    const id = this.#nextCommand();
    const command = new RegisterCommand(this, id, key, wait, request);
    this.#registering.set(id, command);
    this.#room.requested(request);
    this.#askedFor.add(request.process.pid, command);
    if (isWaiting) this.#waiters += 1;
    if (isWaiting || (this.#queue.size === 0 && this.#asking < ASKED_AT_ONCE)) this.#begin(command);
    else this.#queue.add(command);
    return command.promise;
  }

  /** @throws LimitExceededError, the signal's reason, BusClosedError */
  async lookup(key: string, wait: WaitOptions): Promise<StrictHolder | undefined> {
    this.#checkCommands(wait);
    this.#driver.open();
    const id = this.#nextCommand();
    const command = new LookupCommand(this, id, key, wait);
    this.#lookups.set(id, command);
    this.#driver.feed({ kind: "lookup", command: id, name: key, timeoutMs: wait.timeoutMs });
    return command.promise;
  }

  /** Returns the fencing token if the process currently holds the name, otherwise undefined. */
  tokenOf(process: LocalProcess, key: string): bigint | undefined {
    const lease = this.#held.get(key);
    return lease?.pid === process.pid && lease.isHeld() ? lease.token : undefined;
  }

  isHeldHere(key: string): boolean {
    return this.#held.get(key)?.isHeld() === true;
  }

  /** Called before a handler runs, so that leases lost during an event-loop stall are reported first. */
  beforeHandler(): void {
    this.#driver.look();
  }

  remainingMs(key: string, claim: number): number {
    return this.#driver.remainingMs(key, claim);
  }

  look(): void {
    this.#driver.feed({ kind: "tick" });
  }

  release(lease: HeldLease): Promise<void> {
    return this.#release([lease], "The lease was released.");
  }

  /** Releases the process's leases immediately, and cancels its pending registrations. */
  processExited(pid: Pid): void {
    this.#abandon([...this.#askedFor.get(pid)]);
    const leases = this.#byPid.get(pid);
    if (leases.size > 0) void this.#release([...leases], `The process ${pid} has ended.`);
  }

  /** Rejects all pending registrations. */
  refuseAll(error: RollcallError): void {
    this.#abandon(this.#registering.values(), error);
  }

  /** Releases all leases with as few requests as possible. Resolves when that is done, or after `RELEASE_MS`. */
  async releaseAll(error: RollcallError): Promise<void> {
    this.refuseAll(error);
    const leases = this.#held.values();
    if (leases.length === 0) return;
    await within(this.#options.core.clock, RELEASE_MS, this.#release(leases, "The node was stopped."));
  }

  /** Idempotent. Never rejects. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Handles a lease message from another live node. */
  receive(from: NodeId, message: LeaseMessage): void {
    switch (message.kind) {
      case "leaseAsk": {
        const { claim, name, question, scope, token } = message;
        const holds = this.#driver.holds({ name: keyOf(scope, name), claim, token });
        this.#send(from, { kind: "leaseAnswer", question, holds });
        return;
      }
      case "leaseAnswer":
        if (this.#questions.get(message.question) !== from) {
          this.#options.core.counts.messages.unasked += 1;
          return;
        }
        this.#questions.delete(message.question);
        this.#driver.feed({ kind: "answer", question: message.question, holds: message.holds });
        return;
      case "leaseTurn":
        this.#driver.gather({ kind: "yourTurn", name: keyOf(message.scope, message.name) });
        return;
    }
  }

  stats(): LeaseStats {
    if (!this.#driver.isOpen) return NO_LEASES;
    const { reached, needed } = this.#driver.quorum();
    return {
      servers: this.#options.store.servers.length,
      reached,
      needed,
      held: this.#held.size,
      registering: this.#registering.size,
      waiting: this.#waiters,
      lookups: this.#lookups.size,
      requests: this.#driver.requests,
      ...this.counts,
    };
  }

  overdue(wait: WaitOptions): Error {
    const error = this.#driver.noQuorum(wordsFor(wait));
    if (error === undefined) return new TimeoutError(wordsFor(wait), wait.timeoutMs);
    this.counts.noQuorum += 1;
    return error;
  }

  forget(command: number): void {
    this.#lookups.delete(command);
    const registering = this.#registering.get(command);
    if (registering === undefined) return;
    if (registering.of.isWaiting) this.#waiters -= 1;
    this.#registering.delete(command);
    this.#room.requestEnded(registering.of);
    this.#askedFor.delete(registering.of.process.pid, registering);
    this.#queue.delete(registering);
    if (!registering.hasBegun || registering.of.isWaiting) return;
    this.#asking -= 1;
    this.#beginNext();
  }

  withdraw(command: number): void {
    // The command is still queued, so the quorum machine has nothing to cancel.
    if (this.#registering.get(command)?.hasBegun === false) return;
    this.#driver.gather({ kind: "cancel", command });
  }

  #begin(command: RegisterCommand): void {
    const { id, key } = command;
    const { isWaiting, meta, process } = command.of;
    command.hasBegun = true;
    if (!isWaiting) this.#asking += 1;
    const value = encodeHolder(process.pid, meta);
    const timeoutMs = Math.max(0, command.dueAtMs - BACKSTOP_MS - monotonicNow(this.#options.core.clock));
    this.#driver.gather({ kind: "acquire", command: id, name: key, value, wait: isWaiting, timeoutMs });
  }

  #abandon(commands: readonly RegisterCommand[], error?: RollcallError): void {
    this.#isAbandoning = true;
    for (const command of commands) command.abandon(error);
    this.#isAbandoning = false;
    this.#beginNext();
  }

  #beginNext(): void {
    if (this.#isAbandoning) return;
    for (const next of this.#queue) {
      if (this.#asking >= ASKED_AT_ONCE) return;
      this.#queue.delete(next);
      this.#begin(next);
    }
  }

  async #close(): Promise<void> {
    try {
      await this.#driver.close();
    } catch (error) {
      this.#options.core.logger.warn({ error }, "Cannot close the connections to the lease servers.");
    }
    for (const command of this.#releasing.keys()) this.#released(command);
  }

  #released(command: number): void {
    this.#releasing.get(command)?.();
    this.#releasing.delete(command);
  }

  #carryOut(effect: TellingEffect): void {
    switch (effect.kind) {
      case "granted":
        this.#granted(effect);
        return;
      case "refused":
        this.#refused(effect.command, effect.refusal);
        return;
      case "found":
        this.#found(effect.command, effect.holder);
        return;
      case "lost":
        this.#leaseLost(effect.name, effect.claim);
        return;
      case "released":
        this.#released(effect.command);
        return;
      case "ask":
        this.#ask(effect);
        return;
      case "passOn":
        if (isNodeId(effect.owner))
          this.#send(effect.owner, { kind: "leaseTurn", ...nameOfKey(effect.name) });
        return;
    }
  }

  #granted({ claim, command, name: key, token }: Extract<TellingEffect, { kind: "granted" }>): void {
    const asked = this.#registering.get(command);
    if (asked?.of.process.alive !== true) {
      asked?.abandon();
      this.#driver.gather({ kind: "release", command: this.#nextCommand(), name: key, claim });
      return;
    }
    const { meta, name, onLost, process, scope } = asked.of;
    const { pid } = process;
    const lease = new HeldLease({ host: this, key, scope, name, pid, claim, token: BigInt(token), onLost });
    this.counts.granted += 1;
    this.#held.set(key, lease);
    this.#room.held(key, asked.of);
    this.#byPid.add(pid, lease);
    this.#heard(key, makeHolder(pid, token, meta));
    asked.resolve(new LeaseHandle(lease));
  }

  #refused(command: number, refusal: Refusal): void {
    const asked = this.#registering.get(command) ?? this.#lookups.get(command);
    if (refusal.kind === "noQuorum") this.counts.noQuorum += 1;
    const pid = asked instanceof RegisterCommand ? asked.of.process.pid : undefined;
    asked?.reject(this.#errorOf(asked.key, asked.options, refusal, pid));
  }

  #errorOf(key: string, wait: WaitOptions, refusal: Refusal, asker: Pid | undefined): Error {
    const { name } = nameOfKey(key);
    switch (refusal.kind) {
      case "taken":
        return this.#takenBy(key, refusal.vote, asker);
      case "noQuorum":
        return new NoQuorumError(wordsFor(wait), this.#options.store.servers.length, refusal);
      case "indeterminate":
        return new IndeterminateError(name);
      case "timeout":
        return new TimeoutError(wordsFor(wait), wait.timeoutMs);
      case "exhausted":
        return new LimitExceededError("token", MAX_TOKEN, "No higher token", `the highest is ${MAX_TOKEN}`);
    }
  }

  #takenBy(key: string, vote: Vote, asker: Pid | undefined): Error {
    const { name } = nameOfKey(key);
    const holder = this.#read(key, vote);
    if (holder instanceof Error) return holder;
    this.#heard(key, holder);
    // Do not suggest `wait` to the holder itself: it would wait for its own lease.
    const isOwn = holder.pid === asker;
    const remedy = isOwn
      ? "This is the process that you tried to register."
      : "Set `wait: true` to wait for it.";
    return new NameTakenError(name, holder.pid, remedy);
  }

  #found(command: number, vote: Vote | undefined): void {
    const asked = this.#lookups.get(command);
    if (asked === undefined) return;
    if (vote === undefined) {
      if (!this.#held.has(asked.key)) this.known.free(asked.key);
      asked.resolve(undefined);
      return;
    }
    const holder = this.#read(asked.key, vote);
    if (holder instanceof Error) {
      asked.reject(holder);
      return;
    }
    this.#heard(asked.key, holder);
    asked.resolve(holder);
  }

  #read(key: string, vote: Vote): StrictHolder | IndeterminateError {
    try {
      return readHolder(vote);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#options.core.counts.messages.malformed += 1;
      return new IndeterminateError(nameOfKey(key).name, { cause: error });
    }
  }

  #heard(key: string, holder: StrictHolder): void {
    const isHeldHere = this.#held.get(key)?.token === holder.token;
    this.known.heard(key, holder, monotonicNow(this.#options.core.clock), isHeldHere);
  }

  #leaseLost(key: string, claim: number): void {
    const lease = this.#held.get(key);
    if (lease?.claim !== claim) return;
    this.#drop(lease);
    this.counts.lost += 1;
    if (this.#lost.push(lease) === 1) this.#driver.afterwards(() => this.#tellLost());
  }

  /** Aborts all signals first, so that no code still relies on a lost lease when the first process is ended or notified. */
  #tellLost(): void {
    const { core, log } = this.#options;
    const lost = this.#lost;
    this.#lost = [];
    log.warn({ names: lost.slice(0, 10).map(({ name }) => name), lost: lost.length }, "Leases were lost.");
    for (const lease of lost) lease.announceEnd(() => new LeaseLostError(lease.name, lease.token));
    for (const { name, onLost, pid, scope } of lost) {
      const process = core.processes.find(pid);
      if (onLost === "exit") process?.exit({ kind: "leaseLost", name });
      else process?.notify({ kind: "leaseLost", name, scope });
    }
  }

  #drop(lease: HeldLease): void {
    lease.end();
    if (this.#held.get(lease.key) === lease) {
      this.#held.delete(lease.key);
      this.#room.dropped(lease.key);
    }
    this.#byPid.delete(lease.pid, lease);
    this.known.free(lease.key, lease.token);
  }

  #release(leases: readonly HeldLease[], why: string): Promise<void> {
    for (const lease of leases) this.#drop(lease);
    this.counts.released += leases.length;
    this.#driver.afterwards(() => {
      for (const lease of leases) lease.announceEnd(() => new DOMException(why, "AbortError"));
    });
    const command = this.#nextCommand();
    return new Promise((resolve) => {
      this.#releasing.set(command, resolve);
      const claims = leases.map(({ claim, key }) => ({ name: key, claim }));
      this.#driver.gather({ kind: "releaseAll", command, claims });
      if (this.#closing !== undefined) resolve();
    });
  }

  #ask({ claim, name: key, owner, question, token }: Extract<TellingEffect, { kind: "ask" }>): void {
    if (!isNodeId(owner) || !this.#options.core.machine.isUp(owner)) return;
    this.#questions.set(question, owner);
    forgetOldest(this.#questions, QUESTIONS_KEPT);
    this.#send(owner, { kind: "leaseAsk", question, ...nameOfKey(key), claim, token });
  }

  #send(to: NodeId, message: LeaseMessage): void {
    const { machine, outbox } = this.#options.core;
    if (machine.isUp(to)) outbox.sendTo(to, STATE, clusterMessages.encode(message));
  }

  #checkCommands(wait: WaitOptions): void {
    this.waits.checkRoom(wait);
    this.#room.checkCommands(this.#registering.size + this.#lookups.size);
  }

  #nextCommand(): number {
    this.#lastCommand += 1;
    return this.#lastCommand;
  }
}
