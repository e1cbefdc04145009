import type { RollcallError } from "../../../src/kernel/errors/errors.ts";
import { type Busy, CALLS, type LivenessTestPlan, type Loss, type Traffic } from "./plan.ts";

/** What failovers, streams and object watches get on top of `settleMs`. */
export const FAILOVER_MS = 12_000;
export const DRAIN_MS = 29_000;
/** How long after the faults and operations something may still be pending. */
export const CLEANUP_MS = 30_000;
/** A longer gap, added to the interval of heartbeats, reaches `suspectAfterMs`. */
const MAX_UNSUSPECTED_MS = 1_900;
const HEARTBEAT_MS = 1_000;
/** The most jobs that an operation may wait for. */
const JOBS_PER_OPERATION = 20;
const JOBS_PER_DETECTION = 8;
const DETECTION_MS = { kill: 3_000, freeze: 10_000 } as const;
/** The shortest default timeout, that of calls. */
const MIN_DEFAULT_TIMEOUT_MS = 5_000;

/** What a plan's faults allow. */
export class Bounds {
  readonly #plan: LivenessTestPlan;
  readonly #busy: readonly Busy[];
  readonly #loss: Loss | undefined;
  readonly #jobMs: number;
  readonly #lossMs: number;

  constructor(plan: LivenessTestPlan) {
    this.#plan = plan;
    this.#busy = plan.faults.filter((fault) => fault.kind === "busy");
    this.#loss = plan.faults.find((fault) => fault.kind === "loss");
    this.#jobMs = Math.max(0, ...this.#busy.map(({ jobMs }) => jobMs));
    this.#lossMs = this.#loss?.forMs ?? 0;
  }

  /** How long an operation may take, and how long its effect may then take to show. */
  get settleMs(): number {
    return 15_000 + this.#lossMs + JOBS_PER_OPERATION * this.#jobMs;
  }

  detectionMs(how: keyof typeof DETECTION_MS): number {
    return DETECTION_MS[how] + this.#lossMs + JOBS_PER_DETECTION * this.#jobMs;
  }

  /** Peers cannot foresee a node's first long job, nor a long loss. */
  maySuspect(observer: number, suspect: number, nowMs: number): boolean {
    // A busy observer reads and reports up to two of its own jobs later.
    const lagMs = this.#plan.delayMs[1] + 2 * (this.#busy.find(({ node }) => node === observer)?.jobMs ?? 0);
    const isWithin = (atMs: number, gapMs: number): boolean =>
      gapMs > MAX_UNSUSPECTED_MS && nowMs >= atMs && nowMs <= atMs + gapMs + HEARTBEAT_MS + lagMs;
    const loss = this.#lossBetween(observer, suspect);
    if (loss !== undefined && isWithin(loss.atMs, loss.forMs)) return true;
    return this.#busy.some(({ atMs, jobMs, node }) => node === suspect && isWithin(atMs, jobMs));
  }

  /** Whether the frames of an operation that started at this time could have been dropped. */
  mayBeLost({ node, to }: Traffic, startedAtMs: number): boolean {
    const loss = this.#lossBetween(node, to);
    return loss !== undefined && startedAtMs <= loss.atMs + loss.forMs;
  }

  mayFail(traffic: Traffic, { code }: RollcallError, startedAtMs: number, endedAtMs: number): boolean {
    if (code !== "TIMEOUT") return false;
    if (CALLS.some((kind) => kind === traffic.kind) && this.mayBeLost(traffic, startedAtMs)) return true;
    // A timeout counts real time, so a default one can be too short for long jobs, or for noticing a frozen peer.
    const tookMs = Math.round(endedAtMs - startedAtMs);
    const isFrozen = this.#plan.faults.some(({ kind }) => kind === "freeze");
    const neededMs = JOBS_PER_OPERATION * this.#jobMs + (isFrozen ? DETECTION_MS.freeze + this.#lossMs : 0);
    return traffic.timeout === "default" && tookMs >= MIN_DEFAULT_TIMEOUT_MS && tookMs <= neededMs;
  }

  #lossBetween(left: number, right: number): Loss | undefined {
    const ends = [this.#loss?.node, this.#loss?.to];
    return ends.includes(left) && ends.includes(right) ? this.#loss : undefined;
  }
}
