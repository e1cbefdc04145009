import type { Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import {
  NodeDownError,
  NoSuchNameError,
  NoSuchProcessError,
  TimeoutError,
} from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../kernel/ids.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import { monotonicNow, waitAtMost } from "../../kernel/time/clock.ts";
import { markNotStarted } from "../../runtime/calls/outcome.ts";
import { NotHolderError } from "../../runtime/calls/reply.ts";
import { Deadline, type Deadlines } from "../../runtime/scheduling/deadlines.ts";
import {
  callerTimeoutMs,
  deferred,
  formatOperation,
  stepOf,
  type WaitOptions,
} from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { missingNameHint } from "../messaging/addressing.ts";
import { RETRY_MS } from "../strict/limits.ts";
import { type Held, HeldCall, type HeldCallOwner, HeldMessages, HeldSend } from "./held-messages.ts";
import type { HolderFinder } from "./holder-finder.ts";
import { HolderRoute } from "./route.ts";
import type { JobDirectory, JobView, OutgoingCall, OutgoingSend, RoutedName, Transport } from "./types.ts";

/** A backlog shrinks by this many messages per turn of the event loop. All at once, it would stall the node. */
const MESSAGES_PER_TURN = 1_000;
/** A waiting sender looks for the holder this often, in case a change came without an event. */
const RECHECK_MS = 500;
/** A send waits this long for a holder, or `limits.drainMs` if that is longer. */
const MIN_HOLD_MS = 60_000;
/** Nodes before 0.5.0 refuse calls only when their process reaches them or ends. A closing route waits this long for that. */
const LATE_REFUSAL_MS = 1_000;

const DROPPED_WARNING = "Messages to a singleton were dropped, because no node took the job over in time.";

/** What the senders of one node share. */
export interface SenderContext {
  readonly core: NodeCore;
  readonly deadlines: Deadlines;
  readonly log: LogLimiter;
  readonly transport: Transport;
  /** The memory of held sends. Held calls count as pending requests. */
  readonly budget: ByteBudget;
  /** The senders that hold messages. */
  readonly busy: Set<NameSender>;
  readonly byRoute: Map<number, NameSender>;
  lastRouteId: number;
  jobs: JobDirectory | undefined;
}

/**
 * Sends this node's messages to one name, in order. While the holder is known, they go straight to it. Otherwise they wait in one
 * queue, to which a former holder also returns what it has not begun.
 */
export class NameSender implements HeldCallOwner, Linked<NameSender> {
  older: NameSender | undefined;
  newer: NameSender | undefined;
  list: LinkedList<NameSender> | undefined;
  readonly name: RoutedName;
  readonly held = new HeldMessages();
  readonly #context: SenderContext;
  /** Undefined if the name is not strict. */
  readonly #finder: HolderFinder | undefined;
  #route: HolderRoute | undefined;
  #isBusy = false;
  /** True once the held messages have had to wait for a singleton's next run. */
  #awaitsJob = false;
  /** The last process that the held messages went to or waited for. */
  #awaited: Pid | undefined;
  /** The process that last refused a message. */
  #former: Pid | undefined;
  /** A holder that refuses again and again, because its grant is late, gets the messages less and less often. */
  #refusals = 0;
  #retryAtMs = 0;
  #wake: (() => void) | undefined;

  constructor(context: SenderContext, name: RoutedName, finder: HolderFinder | undefined) {
    this.#context = context;
    this.name = name;
    this.#finder = finder;
  }

  get isIdle(): boolean {
    return !this.#isBusy && (this.#route?.pendingCalls ?? 0) === 0;
  }

  /** The node that may still return sends. */
  get returningNode(): NodeId | undefined {
    return this.#route?.hasCarriedSends === true && this.#route.state !== "closed"
      ? this.#route.node
      : undefined;
  }

  get job(): JobView | undefined {
    return this.#context.jobs?.viewOf(this.name, this.name.isStrict);
  }

  /** @throws LimitExceededError */
  send(message: OutgoingSend): void {
    const route = this.#directRoute();
    if (route === undefined) this.#holdSend(message, false);
    else if (!this.#context.transport.send(route, message))
      this.#context.core.counts.messages.undelivered += 1;
  }

  /** @throws if the call cannot start */
  call(call: OutgoingCall): Promise<unknown> {
    const route = this.#directRoute();
    if (route === undefined) return this.#holdCall(call, call.wait.timeoutMs, false);
    return this.#transmitCall(route, call, call.wait);
  }

  /** Takes back a send that the current route has refused. Returns false if it comes too late. @throws LimitExceededError */
  takeBack(message: OutgoingSend): boolean {
    if (this.#route === undefined || !this.#onRefusal(this.#route)) return false;
    this.#holdSend(message, true);
    return true;
  }

  /** Fails the held messages, and forgets the route. */
  close(newError: () => Error): void {
    this.#fail(this.held.arrivals, newError);
    this.#dropRoute();
    this.#wake?.();
  }

  timeoutError(wait: WaitOptions): Error {
    const subject = `singleton ${quote(this.name.name)}`;
    const blockedBy = this.job?.stopping.length
      ? `The callback stop (${subject}) has not finished.`
      : undefined;
    const hint = this.#awaitsJob ? ` It waited for a node to run the ${subject}.` : "";
    const ofLookup = this.#awaitsJob ? undefined : this.#finder?.timeoutError(wait);
    return ofLookup ?? new TimeoutError(formatOperation(wait), callerTimeoutMs(wait), [], hint, blockedBy);
  }

  onCallLeft(): void {
    if (this.held.first !== undefined) return;
    this.#finder?.cancelLookup();
    this.#wake?.();
  }

  /** Returns the route for a new message, or undefined if the message must wait. */
  #directRoute(): HolderRoute | undefined {
    if (this.#isBusy) return undefined;
    const { job } = this;
    const pid = this.#knownHolder(job);
    if (pid === undefined || job?.stopping.includes(pid) === true) return undefined;
    const route = this.#route ?? this.#openRoute(pid);
    // The backlog of a move goes on growing in the next holder's mailbox until its job has started.
    if (route.mark.wasHeld && job?.hasStarted !== false) route.mark = { route: route.id, wasHeld: false };
    return route.pid === pid && route.state === "open" ? route : undefined;
  }

  #knownHolder(job: JobView | undefined): Pid | undefined {
    if (this.#finder !== undefined) return this.#finder.cached(job);
    return this.#context.core.machine.names(this.name.scope)?.whereis(this.name.name)?.pid;
  }

  #holdSend(message: OutgoingSend, isReturned: boolean): void {
    const { budget } = this.#context;
    const held = new HeldSend(message, this.#nowMs(), isReturned);
    // Unlike `hasRoom`, this refuses an oversized message even if nothing is held.
    if (!budget.allows(budget.used + held.bytes))
      throw budget.error(
        "Too many messages are waiting for the lookup of a strict name, or for a singleton to move",
      );
    budget.take(held.bytes);
    this.#hold(held, isReturned);
  }

  #holdCall(call: OutgoingCall, timeoutMs: number, isReturned: boolean): Promise<unknown> {
    try {
      const held = new HeldCall(this.#context.core.waits, this, call, timeoutMs);
      this.#hold(held, isReturned);
      return held.promise;
    } catch (error) {
      return Promise.reject(markNotStarted(error, call.wait.signal));
    }
  }

  #hold(held: Held, isReturned: boolean): void {
    this.held.add(held, isReturned);
    if (!this.#isBusy) void this.#sendHeld();
  }

  /** Runs until no message is held. Never rejects. */
  async #sendHeld(): Promise<void> {
    this.#isBusy = true;
    this.#context.busy.add(this);
    // A refusal can come in the middle of a process's exit, when its name is not released yet.
    if (this.#route?.state === "closing") await undefined;
    for (let arrivalsAtFlush = this.held.arrivals; this.held.first !== undefined; ) {
      const { arrivals } = this.held;
      const { job } = this;
      let pid = this.#knownHolder(job) ?? (job?.runsOn.length === 0 ? job.stopping[0] : undefined);
      if (pid === undefined && this.#finder !== undefined) {
        try {
          pid = await this.#finder.lookUp(job, this.#lookupWait());
        } catch (error) {
          this.#fail(arrivals, () => error);
          continue;
        }
        if (this.held.first === undefined) break;
        // The job has moved during the lookup, so the result may be out of date.
        if (this.job !== job && !(pid && this.job?.runsOn.includes(nodeOfPid(pid)))) continue;
      }
      if (this.#mustAwaitJob(pid)) await this.#untilChange(RECHECK_MS);
      // Messages that came during a lookup need a later one, because the name may have got a holder before they were sent.
      else if (pid === undefined) this.#fail(arrivals, () => this.#noHolderError());
      else if (!this.#leaveFormerRoute(pid)) await this.#untilChange(RECHECK_MS);
      else if (pid === this.#former && this.#nowMs() < this.#retryAtMs)
        await this.#untilChange(Math.ceil(this.#retryAtMs - this.#nowMs()));
      else {
        this.#flush(
          this.#route ?? this.#openRoute(pid),
          MESSAGES_PER_TURN + this.held.arrivals - arrivalsAtFlush,
        );
        arrivalsAtFlush = this.held.arrivals;
        if (this.held.first !== undefined) await this.#untilChange(0);
      }
    }
    this.#isBusy = false;
    this.#awaitsJob = false;
    this.#awaited = undefined;
    this.#context.busy.delete(this);
  }

  /** One lookup serves all held messages, so it may take as long as the one with the most time. */
  #lookupWait(): WaitOptions {
    const nowMs = this.#nowMs();
    const ofSends = {
      operation: "send",
      subject: this.name.name,
      timeoutMs: this.#context.core.limits.callMs,
    };
    let longest: WaitOptions | undefined;
    for (const held of this.held) {
      // The lookup ends just before the call would, because its error says more than a timeout.
      const wait =
        held instanceof HeldSend ? ofSends : stepOf(held.call.wait, Math.max(1, held.dueAtMs - nowMs - 1));
      if (longest === undefined || wait.timeoutMs > longest.timeoutMs) longest = wait;
    }
    return longest ?? ofSends;
  }

  #mustAwaitJob(pid: Pid | undefined): boolean {
    const { job } = this;
    if (job === undefined) return false;
    const mustWait = pid === undefined ? job.hasCandidate : job.stopping.includes(pid);
    this.#awaitsJob ||= mustWait;
    if (mustWait) this.#awaited = pid ?? this.#awaited;
    return mustWait;
  }

  #noHolderError(): Error {
    const { isStrict, name, scope } = this.name;
    if (!isStrict && this.#awaited !== undefined) return new NoSuchProcessError(this.#awaited);
    const hint = isStrict
      ? " It was looked up among the strict names."
      : missingNameHint(this.#context.core, name, scope);
    return new NoSuchNameError(name, hint);
  }

  /** Waits until the singleton's candidates or the route change, or for `ms`. Then drops the sends that have waited too long. */
  async #untilChange(ms: number): Promise<void> {
    const { core, deadlines, jobs } = this.#context;
    const { promise, resolve } = deferred<void>();
    const timer = new Deadline(deadlines, resolve);
    const endWatch = this.#awaitsJob ? jobs?.watch(this.name.name, resolve) : undefined;
    timer.set(ms);
    this.#wake = resolve;
    await promise;
    timer.cancel();
    endWatch?.();
    const oldestMs = this.#nowMs() - Math.max(MIN_HOLD_MS, core.limits.drainMs);
    for (const held of this.held) {
      if (held instanceof HeldCall) continue;
      if (held.sinceMs > oldestMs) return;
      this.#dropSend(held);
    }
  }

  #flush(route: HolderRoute, count: number): void {
    const { core, transport } = this.#context;
    if (this.#awaitsJob || this.#awaited !== undefined) route.mark = { route: route.id, wasHeld: true };
    for (let sent = 0; sent < count && route.state === "open"; sent += 1) {
      const held = this.held.first;
      if (held === undefined) break;
      try {
        if (held instanceof HeldSend) {
          this.#removeSend(held);
          if (!transport.send(route, held.message)) core.counts.messages.undelivered += 1;
          continue;
        }
        const leftMs = held.dueAtMs - this.#nowMs();
        if (leftMs <= 0) held.expire();
        else held.resolve(this.#transmitCall(route, held.call, stepOf(held.call.wait, leftMs)));
      } catch (error) {
        // `send` has already returned, so a full outbox can only be counted.
        if (held instanceof HeldSend) core.counts.messages.undelivered += 1;
        else held.reject(error);
      }
    }
  }

  #transmitCall(route: HolderRoute, call: OutgoingCall, wait: WaitOptions): Promise<unknown> {
    call.callee = route.pid;
    const pending = this.#context.transport.call(route, call, wait, {
      onSettled: () => route.callSettled(),
      retry: (error, dueAtMs) =>
        this.#isRefusal(error) && wait.signal?.aborted !== true && this.#onRefusal(route)
          ? this.#holdCall(call, Math.max(0, dueAtMs - this.#nowMs()), true)
          : undefined,
    });
    route.pendingCalls += 1;
    return pending.promise;
  }

  /** True if the call did not begin because its holder is gone. */
  #isRefusal(error: unknown): boolean {
    const Gone = this.name.isStrict ? NotHolderError : NoSuchProcessError;
    return (error instanceof Gone || error instanceof NodeDownError) && error.outcome === "none";
  }

  /** Returns false if the refused message can no longer be put back in its place. */
  #onRefusal(route: HolderRoute): boolean {
    if (route !== this.#route || route.state === "closed") return false;
    if (route.state !== "open") return true;
    this.#refusals = route.pid === this.#former ? this.#refusals + 1 : 0;
    this.#former = route.pid;
    this.#awaited = route.pid;
    this.#retryAtMs = this.#nowMs() + exponentialBackoff(RETRY_MS, this.#refusals);
    this.#finder?.invalidate();
    void this.#closeRoute(route);
    return true;
  }

  /** Returns false while the route to a former holder may still return messages, which must go first. */
  #leaveFormerRoute(pid: Pid): boolean {
    const route = this.#route;
    if (route === undefined || (route.state === "open" && route.pid === pid)) return true;
    if (route.state === "open") void this.#closeRoute(route);
    const isHanging = route.node !== nodeOfPid(pid) && this.#context.core.machine.isSuspect(route.node);
    if (route.state === "closing" && !isHanging) return false;
    this.#dropRoute();
    return true;
  }

  async #closeRoute(route: HolderRoute): Promise<void> {
    route.state = "closing";
    const isConfirmed = await this.#context.transport.close(route).catch(() => undefined);
    if (isConfirmed === false && route.pendingCalls > 0)
      await waitAtMost(this.#context.core.clock, LATE_REFUSAL_MS, route.untilIdle());
    route.state = isConfirmed === true ? "closed" : "unconfirmed";
    this.#wake?.();
  }

  #openRoute(pid: Pid): HolderRoute {
    this.held.mergeReturned();
    this.#context.lastRouteId += 1;
    this.#route = new HolderRoute(this.#context.lastRouteId, pid, this.name.isStrict ? this.name : undefined);
    this.#context.byRoute.set(this.#route.id, this);
    return this.#route;
  }

  #dropRoute(): void {
    if (this.#route !== undefined) this.#context.byRoute.delete(this.#route.id);
    this.#route = undefined;
  }

  /** Fails the held messages that were among the first `arrivals`. */
  #fail(arrivals: number, newError: () => unknown): void {
    for (const held of this.held) {
      if (held.arrival > arrivals) continue;
      if (held instanceof HeldSend) this.#dropSend(held);
      else held.reject(newError());
    }
  }

  #dropSend(held: HeldSend): void {
    const { core, log } = this.#context;
    this.#removeSend(held);
    core.counts.messages.undelivered += 1;
    if (this.#awaitsJob) log.warn({ singleton: this.name.name }, DROPPED_WARNING);
  }

  #removeSend(held: HeldSend): void {
    held.list?.remove(held);
    held.done?.resolve();
    this.#context.budget.release(held.bytes);
  }

  #nowMs(): number {
    return monotonicNow(this.#context.core.clock);
  }
}
