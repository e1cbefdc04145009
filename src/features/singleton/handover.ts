import type { ClusterNode } from "../../api/cluster-node.ts";
import type { Member } from "../../groups/types.ts";
import { TimeoutError } from "../../kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { asInternal } from "../../kernel/internal-symbols.ts";
import { MAX_TIMER_MS, monotonicNow, nextMicrotask, waitAtMost } from "../../kernel/time/clock.ts";
import { Envelope, Value } from "../../kernel/values/value.ts";
import type { ByteLimit } from "../../kernel/values/value-walk.ts";
import type { NodeCore } from "../../node/core.ts";
import {
  fetchLargeState,
  type LargeState,
  pieceBytesOf,
  serveLargeState,
} from "../../node/messaging/large-state.ts";
import { SLOW_LINK_BYTES_PER_MS } from "../../replication/limits.ts";
import { isLostCall } from "../../runtime/calls/lost-calls.ts";
import { callerOf } from "../../runtime/processes/handler-context.ts";
import type { ProcessContext } from "../../runtime/types.ts";
import { AWAIT_SUCCESSOR } from "../../runtime/waiting/stop-times.ts";
import { type Deferred, deferred } from "../../runtime/waiting/waits.ts";
import { type CandidateStatus, isAvailable } from "./singleton-group.ts";

/**
 * How long a leaving holder waits for all nodes to learn that it has state to hand over. Without `strict`, the name's release follows
 * in the same log. That wait is short, because a peer that hangs may delay the successor's claim as well, while calls wait.
 */
const ANNOUNCE = { strict: { minMs: 2_000, roundTrips: 2 }, plain: { minMs: 500, roundTrips: 4 } } as const;
/** Without another candidate, how often it checks that one is still expected: its key may have been removed. */
const RECHECK_LIST_MS = 100;
/** How long a new holder waits for the handover. It stops waiting if the sender exits. */
const FETCH_STATE_MS = 5_000;
/** The sender keeps no copy of a state. So the wait for an announced one is extended by this much, until the sender stays suspect. */
const LATE_STATE_MS = 25_000;
/** It waits longer for a large state, which may cross two slow links: to the bus and from it. */
const FETCH_MS_PER_BYTE = 2 / SLOW_LINK_BYTES_PER_MS;

/** The request for a state. Without this text, a node of 0.10.0 would not send a large one in pieces. */
const TAKE = "take in pieces";

type StateReply = { readonly state?: unknown; readonly large?: LargeState } | undefined;

export function handedLimitOf({ limits }: NodeCore): ByteLimit {
  return { name: "outboundBytes", bytes: limits.outboundBytes };
}

/** A candidate's access to the singleton's group. */
interface CandidateGroup {
  readonly strict: boolean;
  others(): readonly Member<CandidateStatus>[];
  watch(onChange: () => void): () => void;
  /** True if a family is going to add a candidate. */
  expectsCandidate(): boolean;
  updateStatus(change: Partial<CandidateStatus>): void;
}

/** Passes the result of one candidate's `stop` to the next holder, and fetches that of the previous one. */
export class JobHandover {
  readonly #node: ClusterNode;
  readonly #core: NodeCore;
  readonly #name: string;
  readonly #group: CandidateGroup;
  #offer: { readonly state: Value; readonly given: Deferred<void>; endWatch(): void } | undefined;
  /** The fencing token of this candidate's last run, and the earlier runs that its node still listed when it began. */
  #lastRun: { readonly token: number; readonly earlier: readonly Pid[] } = { token: 0, earlier: [] };
  /** A state that is still on its way to the bus would be lost if this node stopped. */
  #stateSent: Promise<unknown> | undefined;

  constructor(node: ClusterNode, core: NodeCore, name: string, group: CandidateGroup) {
    this.#node = node;
    this.#core = core;
    this.#name = name;
    this.#group = group;
  }

  get hasState(): boolean {
    return this.#offer !== undefined;
  }

  /** True if another candidate leaves with the state, and no third one would take it. */
  get isStateStranded(): boolean {
    const others = this.#group.others();
    return (
      others.some(({ meta }) => meta.hands && meta.leaves) &&
      !others.some(({ meta }) => !meta.leaves && isAvailable(meta))
    );
  }

  /** Answers the next holder's request for the state. */
  readonly give = (_request: unknown, context: ProcessContext): unknown => {
    const { outbox, self } = this.#core;
    const to = callerOf(context)?.node ?? self;
    const bytes = this.#offer?.state.bytes;
    if (bytes !== undefined && bytes.length > pieceBytesOf(this.#core)) {
      const { large, process } = serveLargeState(this.#core, bytes, to);
      this.#stateSent = process.exited;
      this.pop();
      return { large };
    }
    if (bytes === undefined || to === self) return this.#reply();
    // A reply that does not fit is lost.
    return (
      outbox.room.take(to, bytes.length, () => this.hasState)?.then(() => this.#reply()) ?? this.#reply()
    );
  };

  #reply(): Envelope<StateReply> | undefined {
    const state = this.pop();
    if (state !== undefined) this.#stateSent = this.#untilSent(state.bytes.length);
    return state && new Envelope({ state: state.get() });
  }

  /** Announces the handover state. Call it before releasing the name, so that the next holder knows that there is state to fetch. */
  async offer(state: Value | undefined): Promise<void> {
    if (state === undefined) return;
    // Events come during a step of the state machine, in which the status cannot be updated.
    const endWatch = this.#group.watch(() => nextMicrotask(() => this.#dropIfStale()));
    this.#offer = { state, given: deferred(), endWatch };
    this.#group.updateStatus({ hands: true, stateBytes: state.bytes.length });
    // A candidate that this node has not seen yet could get the lease before it learns of the offer.
    if (this.#group.others().length === 0 && !(this.#group.strict && this.#group.expectsCandidate())) return;
    const { drainDeadline, limits } = this.#core;
    await drainDeadline.wait(
      "handover",
      drainDeadline.isSet ? MAX_TIMER_MS : limits.drainMs,
      this.#announce(),
    );
  }

  /** A lease's release does not queue behind other jobs' states, as the offer does. So it waits until a successor has the offer. */
  async #announce(tries = 0): Promise<void> {
    const { machine, outbox, roundTrips } = this.#core;
    const { strict } = this.#group;
    // A busy successor would miss a fixed timeout in every try.
    const timeoutMs = roundTrips.waitMs(ANNOUNCE[strict ? "strict" : "plain"]) * 2 ** tries;
    try {
      await this.#node.settled({ timeoutMs });
    } catch (error) {
      if (!strict || !this.hasState || !outbox.isFlowing || !(error instanceof TimeoutError)) return;
      const nodes = this.#group.others().flatMap(({ node }) => (machine.isSuspect(node) ? [] : node));
      if (nodes.length > 0 && nodes.every((node) => error.lagging.includes(node)))
        await this.#announce(tries + 1);
    }
  }

  /** The state is stale once a later run has started without it. A holder that has only got the name may still ask for it. */
  #dropIfStale(): void {
    const { earlier, token } = this.#lastRun;
    const isLater = ({ meta, pid }: Member<CandidateStatus>): boolean =>
      meta.token === undefined ? !earlier.includes(meta.pid ?? pid) : meta.token > token;
    if (this.#group.others().some((other) => other.meta.runs && isLater(other))) this.pop();
  }

  async awaitSuccessor(leaves: boolean): Promise<void> {
    if (leaves && this.hasState) this.#group.updateStatus({ leaves });
    const { clock, drainDeadline, limits, roundTrips } = this.#core;
    const beganAtMs = monotonicNow(clock);
    for (
      let waits = this.#group.others().length > 0 || this.#group.expectsCandidate();
      waits && this.#offer !== undefined;
    ) {
      const waitMs = this.#group.others().length > 0 ? roundTrips.waitMs(AWAIT_SUCCESSOR) : RECHECK_LIST_MS;
      await waitAtMost(clock, waitMs, this.#offer.given.promise);
      const others = this.#group.others();
      waits =
        monotonicNow(clock) < (drainDeadline.isSet ? drainDeadline.endsAtMs : beganAtMs + limits.drainMs) &&
        (others.some(({ meta }) => !meta.leaves && (isAvailable(meta) || meta.failed !== undefined)) ||
          this.#group.expectsCandidate());
    }
    this.pop();
    await this.#stateSent;
  }

  /** Resolves when the bus has the reply with the state, which is queued in this turn. The next holder reports a failure. */
  async #untilSent(bytes: number): Promise<void> {
    const { clock, counts } = this.#core;
    counts.handoverBytes += bytes;
    const timeoutMs = fetchTimeoutMs(counts.handoverBytes);
    await new Promise<void>((resolve) => clock.endOfTurn(resolve));
    await this.#node.flushed(asInternal({ timeoutMs })).catch(() => {});
    counts.handoverBytes -= bytes;
  }

  pop(): Value | undefined {
    const handover = this.#offer;
    if (handover === undefined) return undefined;
    this.#offer = undefined;
    handover.endWatch();
    handover.given.resolve();
    // Otherwise a later holder would ask this node instead of the node that has the state.
    this.#group.updateStatus({ hands: false });
    return handover.state;
  }

  async fetch(token = 0n): Promise<Value | undefined> {
    const earlier = this.#group.others().flatMap(({ meta, pid }) => meta.pid ?? (meta.runs ? pid : []));
    this.#lastRun = { token: Number(token), earlier };
    const own = this.pop();
    if (own !== undefined) return own;
    // Try every candidate that offers state, because an offer may be stale: the state may have been fetched already.
    for (const { meta, node, pid } of this.#group.others()) {
      // The offer of a candidate that still seems to hold the name may not have arrived yet.
      const mayOffer =
        meta.pid !== undefined && (!meta.strict || meta.stops) && !this.#core.machine.isSuspect(node);
      if (!meta.hands && !mayOffer) continue;
      try {
        const given = await this.#take(pid, meta);
        if (given?.large !== undefined) return await this.#fetchPieces(given.large);
        if (given !== undefined) return Value.encode(given.state, handedLimitOf(this.#core), "handed");
      } catch (error) {
        if (!meta.hands) continue;
        this.#core.logger.warn(
          { singleton: this.#name, error },
          "The handover state of a singleton did not arrive.",
        );
      }
    }
    return undefined;
  }

  async #fetchPieces(large: LargeState): Promise<Value> {
    const options = { timeoutMs: MAX_TIMER_MS };
    const release = () => void this.#node.call(large.source, "done", options).catch(() => undefined);
    return Value.fromBytes(await fetchLargeState(this.#core, large, this.#node).finally(release));
  }

  async #take(giver: Pid, { hands, stateBytes }: CandidateStatus): Promise<StateReply> {
    const { clock, machine, message } = this.#core;
    const expectedMs = fetchTimeoutMs(Math.min(Math.max(0, Number(stateBytes) || 0), message.bytes));
    if (!hands) return this.#node.call<StateReply>(giver, TAKE, { timeoutMs: expectedMs });
    const ended = new AbortController();
    const options = { timeoutMs: Number.POSITIVE_INFINITY, signal: ended.signal };
    // The reply may queue behind the states of any number of other jobs, which can also make their node suspect for a moment.
    const check = (wasSuspect: boolean): void => {
      const isSuspect = machine.isSuspect(nodeOfPid(giver));
      cancel = clock.after(LATE_STATE_MS, () => check(isSuspect));
      if (wasSuspect && isSuspect) ended.abort(new Error("The node with the state does not answer."));
    };
    let cancel = clock.after(expectedMs, () => check(false));
    try {
      return await this.#node.call<StateReply>(giver, TAKE, options);
    } catch (error) {
      // If only the request was lost, the next one still gets the state.
      const given = isLostCall(error) ? await this.#node.call<StateReply>(giver, TAKE, options) : undefined;
      if (given === undefined) throw error;
      return given;
    } finally {
      cancel();
    }
  }
}

function fetchTimeoutMs(stateBytes: number): number {
  return FETCH_STATE_MS + Math.ceil(stateBytes * FETCH_MS_PER_BYTE);
}
