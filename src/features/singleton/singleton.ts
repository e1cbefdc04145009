import type { ClusterNode } from "../../api/cluster-node.ts";
import type { Notice } from "../../global/types.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { BusClosedError, LimitExceededError, messageOf, TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { hashText, rendezvousWeight } from "../../kernel/hash.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { asInternal } from "../../kernel/internal-symbols.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import { MAX_TIMER_MS, monotonicNow, pause, untilAborted, waitAtMost } from "../../kernel/time/clock.ts";
import { abortInEmptyContext } from "../../kernel/user-code.ts";
import { checkBoolean } from "../../kernel/validation/options.ts";
import { checkText } from "../../kernel/validation/text.ts";
import { Envelope, Value } from "../../kernel/values/value.ts";
import { checkSpawnOptions } from "../../node/arguments.ts";
import { type NodeCore, spawnProcess } from "../../node/core.ts";
import type { Lease } from "../../node/strict/types.ts";
import { SLOW_LINK_BYTES_PER_MS } from "../../replication/limits.ts";
import type { Process, WaitingOptions } from "../../runtime/types.ts";
import { checkFunction, checkMethodOptions, keysOf } from "../../runtime/waiting/wait-options.ts";
import { type Deferred, deferred } from "../../runtime/waiting/waits.ts";
import { type CandidateStatus, checkSameStrictness, groupOf, isCandidateStatus } from "./singleton-group.ts";
import { SingletonResolver, watchName } from "./singleton-name.ts";
import { untilRunning } from "./singleton-ready.ts";
import { SingletonRun } from "./singleton-run.ts";
import type { Role, Singleton, SingletonOptions, Started } from "./types.ts";

const OPTION_KEYS = keysOf<SingletonOptions>({ strict: true, replace: true });

/** At startup, each node delays its request by this much per rank, so that the top-ranked node gets the name, not the earliest. */
const RANK_DELAY_MS = 50;
/** The initial and maximum backoff of a node whose `start` threw, in milliseconds. */
const BACKOFF_MS = { first: 1_000, last: 60_000 } as const;
/** How long a message handler may keep running after the singleton has to stop. */
const HANDLER_GRACE_MS = 10_000;
/** Without `limits.singletonMs`, how long `start` may keep running after its node began to leave. */
const START_GRACE_MS = 30_000;
/** In a drain, how often a holder checks for running methods, and how long it waits for them if it has a successor. */
const METHOD_WAIT = { pollMs: 20, withSuccessorMs: 250 } as const;
/** How long a leaving holder waits for all nodes to learn that it has state to hand over. */
const ANNOUNCE_MS = 2_000;
/** How long it then waits for a successor, which must learn that the name is free, claim it, and ask for the state. */
const AWAIT_SUCCESSOR = { minMs: 5_000, roundTrips: 8 } as const;
/** How long a new holder waits for the handover. It stops waiting if the sender exits. */
const FETCH_STATE_MS = 5_000;
/** It waits longer for a large state, which may cross two slow links: to the bus and from it. */
const FETCH_MS_PER_BYTE = 2 / SLOW_LINK_BYTES_PER_MS;

const FAILED_WARNING =
  "A singleton could not start or stop on this node. Another node may run it. This one tries again later.";
const LATE_STOP_WARNING = "A singleton that started too late could not be stopped.";
const OVER_LIMIT_HINT =
  " It must return within limits.singletonMs. Run the job itself in the background, until signal aborts.";
const LEAVING_HINT = " This node is leaving and no longer waits for it. End the job when signal aborts.";
/** Error messages are cut to this length before they are shared with other nodes, because metadata is limited in size. */
const MAX_ERROR_CHARS = 500;

/** Thrown when Rollcall times out `start`, as opposed to a `TimeoutError` that `start` itself throws. */
class StartTimeoutError extends TimeoutError {}

/** A handle to the singleton's name while this node holds it. */
interface HeldName {
  /** Set only for a `strict` singleton. */
  readonly lease: Lease | undefined;
  readonly lost: AbortSignal;
  release(): Promise<void>;
}

/** The entry point for singletons on one node. */
export class Singletons {
  readonly #node: ClusterNode;
  readonly #core: NodeCore;
  readonly #runsServiceMethod: () => boolean;
  /** The candidates that have not begun to leave, by name, each with its `start`. */
  readonly #candidates = new Map<string, Map<Singleton, object>>();

  constructor(node: ClusterNode, core: NodeCore, runsServiceMethod: () => boolean) {
    this.#node = node;
    this.#core = core;
    this.#runsServiceMethod = runsServiceMethod;
  }

  /** @throws InvalidArgumentError, also if another node uses a different `strict` option; BusClosedError */
  open<T>(name: string, start: (role: Role<T>) => Started<T>, options?: SingletonOptions): Singleton {
    const node = this.#node;
    this.#core.checkAcceptsWork();
    checkText(name, "name");
    checkFunction(start, "start", "a function that starts it");
    const strict = checkMethodOptions(options, "singleton", OPTION_KEYS)?.strict ?? false;
    const replace = options?.replace ?? false;
    checkBoolean("strict", strict);
    checkBoolean("replace", replace);
    // This throws if no lease servers are configured. The candidate would otherwise wait forever.
    if (strict) node.strictNames.whereis(name);
    checkSameStrictness(node, name, strict);
    const runsOnNode = (): boolean => this.#candidatesOf(name).some(({ runsHere }) => runsHere);
    const candidate = new Candidate(
      node,
      this.#core,
      name,
      start,
      strict,
      this.#runsServiceMethod,
      runsOnNode,
    );
    if (replace) for (const old of this.#candidatesOf(name)) void old.leave();
    const candidates = getOrCreate(this.#candidates, name, () => new Map()).set(candidate, start);
    candidate.leaving.addEventListener("abort", () => {
      candidates.delete(candidate);
      if (candidates.size === 0) this.#candidates.delete(name);
    });
    return candidate;
  }

  definitionsOf(name: string): readonly object[] {
    return [...(this.#candidates.get(name)?.values() ?? [])];
  }

  #candidatesOf(name: string): readonly Singleton[] {
    return [...(this.#candidates.get(name)?.keys() ?? [])];
  }
}

class Candidate<T> implements Singleton {
  static {
    printAs(Candidate, "Singleton", (singleton) => ({ name: singleton.#name, runsHere: singleton.runsHere }));
  }

  readonly #node: ClusterNode;
  readonly #core: NodeCore;
  readonly #name: string;
  readonly #start: (role: Role<T>) => Started<T>;
  readonly #strict: boolean;
  readonly #runsOnNode: () => boolean;
  /** The process that represents this node in the singleton's group, and serves the handover state to the next holder. */
  readonly #member: Process;
  readonly #leaving = new AbortController();
  readonly #loopDone: Promise<void>;
  #status: CandidateStatus;
  #handover: { readonly state: Value; readonly given: Deferred<void> } | undefined;
  /** A state that is still on its way to the bus would be lost if this node stopped. */
  #stateSent: Promise<void> | undefined;
  #runsHere = false;

  constructor(
    node: ClusterNode,
    core: NodeCore,
    name: string,
    start: (role: Role<T>) => Started<T>,
    strict: boolean,
    runsServiceMethod: () => boolean,
    runsOnNode: () => boolean,
  ) {
    this.#node = node;
    this.#core = core;
    this.#name = name;
    this.#start = start;
    this.#strict = strict;
    this.#runsOnNode = runsOnNode;
    this.#status = { strict, runs: false, hands: false, failed: undefined };
    const give = (): unknown => {
      const state = this.#popHandover();
      if (state !== undefined) this.#stateSent = this.#untilSent(state);
      return state && new Envelope({ state: state.get() });
    };
    const onNotice = ({ kind }: Notice): unknown => kind === "draining" && this.#drain(runsServiceMethod);
    this.#member = spawnProcess(core, {
      ...checkSpawnOptions(give, asInternal({ onNotice }), core.limits.mailbox),
      describe: "internal",
    });
    node.groups.join(groupOf(name), this.#member, { meta: this.#status });
    core.processes.find(this.#member.pid)?.onEnd(() => this.#leaving.abort());
    this.#loopDone = this.#runLoop();
  }

  get runsHere(): boolean {
    return this.#runsHere;
  }

  get leaving(): AbortSignal {
    return this.#leaving.signal;
  }

  get holder(): Pid | undefined {
    const { names, strictNames } = this.#node;
    return (this.#strict ? strictNames.whereis(this.#name) : names.whereis(this.#name))?.pid;
  }

  ready(options?: WaitingOptions): Promise<void> {
    return untilRunning(this.#node, this.#core, this.#name, this.#runsOnNode, options);
  }

  leave(): Promise<void> {
    this.#leaving.abort();
    return this.#loopDone;
  }

  /** Leaves once this node's service methods no longer need the job. A successor may turn out to be draining too. */
  async #drain(runsServiceMethod: () => boolean): Promise<void> {
    const { clock, drainDeadline } = this.#core;
    const movesAtMs = monotonicNow(clock) + METHOD_WAIT.withSuccessorMs;
    const mayStay = (): boolean =>
      this.#runsHere && !this.#leaving.signal.aborted && !drainDeadline.hasPassed("calls");
    while (
      mayStay() &&
      runsServiceMethod() &&
      (monotonicNow(clock) < movesAtMs || this.#others().length === 0)
    )
      await pause(clock, METHOD_WAIT.pollMs, this.#leaving.signal);
    await this.leave();
  }

  /** The candidate's main loop, which runs until this node leaves. Never rejects. */
  async #runLoop(): Promise<void> {
    const { clock, counts, logger } = this.#core;
    const { signal } = this.#leaving;
    counts.singletons += 1;
    await pause(clock, this.#rank() * RANK_DELAY_MS, signal);
    for (let failures = 0; !signal.aborted; ) {
      try {
        await this.#acquireAndRun();
        failures = 0;
      } catch (error) {
        // These errors are how a wait for the name ends when this node leaves.
        if (signal.aborted && (error === signal.reason || error instanceof BusClosedError)) break;
        logger.warn({ singleton: this.#name, error }, FAILED_WARNING);
        this.#updateStatus({ failed: messageOf(error).slice(0, MAX_ERROR_CHARS).toWellFormed() });
        await pause(clock, exponentialBackoff(BACKOFF_MS, failures), signal);
        failures += 1;
        // A slow `start` may finish only on the last node that tries, so let the other nodes try first.
        const hasNotTried = (meta?: CandidateStatus): boolean =>
          meta?.failed === undefined && meta?.runs !== true && meta?.hands !== true;
        while (
          error instanceof StartTimeoutError &&
          !signal.aborted &&
          this.#others().some(({ meta }) => hasNotTried(meta))
        )
          await pause(clock, BACKOFF_MS.first, signal);
      }
    }
    // After a failed `start`, this candidate still has the state that it received.
    if (this.#handover !== undefined && !this.#member.signal.aborted) await this.#awaitSuccessor();
    counts.singletons -= 1;
    this.#member.exit();
  }

  /** Waits for the name, and runs the job while the name is held. @throws the error of `start` or `stop` */
  async #acquireAndRun(): Promise<void> {
    // Another node holds the name now, so any handover state that this node still has is stale. Discard it.
    if (this.holder !== undefined) this.#popHandover();
    const stopping = new AbortController();
    const end = (): void => abortInEmptyContext(stopping);
    const role = new SingletonRun<T>(this.#core, this.#name, stopping.signal);
    const settings = checkSpawnOptions(
      (message, context) => role.handle(message, context),
      { onNotice: ({ kind }) => (kind === "draining" ? undefined : end()) },
      this.#core.limits.mailbox,
    );
    const process = spawnProcess(this.#core, { ...settings, describe: () => role.describe() });
    // Abort as soon as the process exits, without waiting until the other nodes have been notified.
    process.onEnd(end);
    process.onEnd(() => role.refuseHeldCall());
    try {
      let hold: HeldName;
      try {
        hold = await this.#acquireName(process, stopping.signal);
      } catch (error) {
        // Even an infinite timeout ends after about 24 days. That is no failure: the main loop waits again.
        if (error instanceof TimeoutError) return;
        throw error;
      }
      for (const signal of [hold.lost, this.#leaving.signal]) {
        signal.addEventListener("abort", end, { once: true });
        if (signal.aborted) end();
      }
      try {
        await this.#run(hold, stopping, role);
      } finally {
        await hold.release();
      }
      // The watch limit was reached. Fail and back off, because an immediate retry would reach it again.
      if (hold.lost.reason instanceof LimitExceededError) throw hold.lost.reason;
      await this.#awaitSuccessor();
    } finally {
      this.#leaving.signal.removeEventListener("abort", end);
      end();
      process.exit();
    }
  }

  async #run(hold: HeldName, stopping: AbortController, role: SingletonRun<T>): Promise<void> {
    const { counts, drainDeadline } = this.#core;
    if (!(await this.#startJob(hold, stopping, role))) return;
    this.#updateStatus({ failed: undefined, runs: true });
    this.#runsHere = true;
    counts.singletonsRunning += 1;
    try {
      await untilAborted(stopping.signal);
      // Wait for the handler first. Otherwise a reply could reflect changes that are missing from the handover state.
      await drainDeadline.wait("abortedCalls", HANDLER_GRACE_MS, role.idle);
      // Do not hand over after losing the name: the next holder may have started already.
      const canHandOver = (): boolean => !hold.lost.aborted && !this.#member.signal.aborted;
      if (!canHandOver() && !role.hasCleanup) return;
      const state = await this.#awaitCallback("stop", role.stop(), hold, () => true);
      if (state !== undefined && canHandOver()) await this.#offerHandover(role.encodeResult(state));
    } finally {
      this.#runsHere = false;
      counts.singletonsRunning -= 1;
      this.#updateStatus({ runs: false });
    }
  }

  /** @returns false if the name was lost while fetching the handover state. @throws the error of `start` */
  async #startJob(hold: HeldName, stopping: AbortController, role: SingletonRun<T>): Promise<boolean> {
    const { signal } = stopping;
    const { lease, lost } = hold;
    const state = await this.#fetchHandover();
    const isHeld = (): boolean => lease?.isHeld() !== false && !signal.aborted;
    let started = undefined as Promise<void> | undefined;
    let hasStarted = false;
    try {
      await this.#core.runQueue.runOrWait(() => {
        if (!isHeld()) return;
        const handoverState = state?.mutableCopy() as T | undefined;
        started = role.start(this.#start, { handed: handoverState, token: lease?.token, signal, isHeld });
      });
      if (started === undefined) return false;
      // If `start` is slow on every node, the last node that tries is allowed to finish.
      const mayGiveUp = (): boolean =>
        signal.aborted || this.#others().some(({ meta }) => meta?.failed === undefined);
      await this.#awaitCallback("start", started, hold, mayGiveUp);
      hasStarted = true;
      return true;
    } finally {
      if (!hasStarted) {
        abortInEmptyContext(stopping);
        // A `start` that timed out may still succeed, and must then be stopped.
        started
          ?.then(
            () => role.stop(),
            () => undefined,
          )
          .catch((error: unknown) =>
            this.#core.logger.warn({ singleton: this.#name, error }, LATE_STOP_WARNING),
          );
        // Pass the unused handover state on to the next holder.
        if (!lost.aborted) await this.#offerHandover(state);
      }
    }
  }

  /**
   * Waits for `start` or `stop`. A callback that has not returned may still be doing the job, so it is abandoned only if the user
   * has set a limit or this node leaves, and never while a strict singleton has its lease.
   *
   * @param mayGiveUp called each time the limit has passed
   * @throws the callback's error; TimeoutError
   */
  async #awaitCallback<R>(
    callback: "start" | "stop",
    work: Promise<R>,
    { lease }: HeldName,
    mayGiveUp: () => boolean,
  ): Promise<R> {
    const { clock, drainDeadline, limits } = this.#core;
    const beganAtMs = monotonicNow(clock);
    const endOfWait = Promise.race([work, this.#member.exited]);
    // In a drain, a `start` that hangs must leave time to pass on the handover state that it received.
    const stage = callback === "start" ? "stopCallbacks" : "handover";
    const isLimitSet = limits.singletonMs > 0;
    const defaultMs = callback === "start" ? START_GRACE_MS : MAX_TIMER_MS;
    const limitMs = isLimitSet ? limits.singletonMs : defaultMs;
    if (!isLimitSet) await untilAborted(this.#leaving.signal, endOfWait);
    while (!(await drainDeadline.wait(stage, limitMs, endOfWait))) {
      const hasLimit = limitMs < MAX_TIMER_MS || drainDeadline.hasPassed(stage);
      if (hasLimit && lease?.isHeld() !== true && mayGiveUp()) {
        const Timeout = callback === "start" ? StartTimeoutError : TimeoutError;
        const isOverLimit = isLimitSet && !drainDeadline.hasPassed(stage);
        throw new Timeout(
          `${callback} of the singleton ${quote(this.#name)}`,
          isOverLimit ? limitMs : Math.round(monotonicNow(clock) - beganAtMs),
          [],
          isOverLimit ? OVER_LIMIT_HINT : LEAVING_HINT,
        );
      }
      if (drainDeadline.hasPassed(stage)) break;
    }
    return Promise.race([work, this.#member.exited.then(() => Promise.reject(new BusClosedError()))]);
  }

  async #acquireName(process: Process, stopping: AbortSignal): Promise<HeldName> {
    const wait = { wait: true, timeoutMs: Number.POSITIVE_INFINITY, signal: this.#leaving.signal };
    if (this.#strict) {
      const options = asInternal({ ...wait, onLost: "notify" });
      const lease = await this.#node.strictNames.register(this.#name, process, options);
      return { lease, lost: lease.signal, release: () => lease.release() };
    }
    checkSameStrictness(this.#node, this.#name, false);
    const resolver = new SingletonResolver(this.#core);
    await this.#node.names.register(this.#name, process, { ...wait, resolve: resolver.resolve });
    resolver.reset();
    const lost = new AbortController();
    watchName(this.#node, this.#core, { name: this.#name, pid: process.pid, stopping }, lost);
    this.#watchOthers(stopping).catch((error: unknown) => lost.abort(error));
    // Ending the process releases the name.
    return { lease: undefined, lost: lost.signal, release: async () => process.exit() };
  }

  /**
   * Rejects if a strict candidate appears, to which this node yields. Nodes that start together cannot see each other's `strict`
   * option.
   */
  async #watchOthers(signal: AbortSignal): Promise<void> {
    for await (const _event of this.#node.groups.watch(groupOf(this.#name), { signal }))
      checkSameStrictness(this.#node, this.#name, false);
  }

  /** Announces the handover state. Call it before releasing the name, so that the next holder knows that there is state to fetch. */
  async #offerHandover(state: Value | undefined): Promise<void> {
    if (state === undefined) return;
    this.#handover = { state, given: deferred() };
    this.#updateStatus({ hands: true, stateBytes: state.bytes.length });
    if (this.#others().length === 0) return;
    await this.#core.drainDeadline.wait(
      "handover",
      ANNOUNCE_MS,
      this.#node.settled({ timeoutMs: ANNOUNCE_MS }),
    );
  }

  async #awaitSuccessor(): Promise<void> {
    const { clock, roundTrips } = this.#core;
    if (this.#handover !== undefined && this.#others().length > 0)
      await waitAtMost(clock, roundTrips.waitMs(AWAIT_SUCCESSOR), this.#handover.given.promise);
    this.#popHandover();
    await this.#stateSent;
  }

  /** Resolves when the bus has the reply with the state, which is queued in this turn. The next holder reports a failure. */
  async #untilSent(state: Value): Promise<void> {
    await new Promise<void>((resolve) => this.#core.clock.endOfTurn(resolve));
    await this.#node.flushed(asInternal({ timeoutMs: fetchTimeoutMs(state.bytes.length) })).catch(() => {});
  }

  #popHandover(): Value | undefined {
    const handover = this.#handover;
    if (handover === undefined) return undefined;
    this.#handover = undefined;
    handover.given.resolve();
    // Otherwise a later holder would ask this node instead of the node that has the state.
    this.#updateStatus({ hands: false });
    return handover.state;
  }

  async #fetchHandover(): Promise<Value | undefined> {
    const own = this.#popHandover();
    if (own !== undefined) return own;
    // Try every candidate that offers state, because an offer may be stale: the state may have been fetched already.
    for (const { pid, meta } of this.#others()) {
      if (meta?.hands !== true) continue;
      const bytes = Math.min(Math.max(0, Number(meta.stateBytes) || 0), this.#core.message.bytes);
      try {
        const given = await this.#node.call<{ readonly state: T } | undefined>(pid, "take", {
          timeoutMs: fetchTimeoutMs(bytes),
        });
        if (given !== undefined) return Value.encode(given.state, this.#core.message, "handed");
      } catch (error) {
        this.#core.logger.warn(
          { singleton: this.#name, error },
          "The handover state of a singleton did not arrive.",
        );
      }
    }
    return undefined;
  }

  #updateStatus(change: Partial<CandidateStatus>): void {
    this.#status = { ...this.#status, ...change };
    if (this.#member.signal.aborted) return;
    this.#node.groups.update(groupOf(this.#name), this.#member, () => this.#status);
  }

  #others() {
    const members = this.#node.groups.members<CandidateStatus | undefined>(groupOf(this.#name));
    return members.filter(({ meta, pid }) => pid !== this.#member.pid && isCandidateStatus(meta));
  }

  /** Returns how many nodes rank ahead of this one. The ranking differs per name, which spreads singletons over the nodes. */
  #rank(): number {
    const weightOf = (pid: Pid): number => rendezvousWeight(hashText(this.#name), hashText(nodeOfPid(pid)));
    const own = weightOf(this.#member.pid);
    return this.#others().filter(({ pid }) => weightOf(pid) > own).length;
  }
}

function fetchTimeoutMs(stateBytes: number): number {
  return FETCH_STATE_MS + Math.ceil(stateBytes * FETCH_MS_PER_BYTE);
}
