import type { Clock } from "../../../src/kernel/time/clock.ts";
import type { ServerData } from "../../../src/lease/memory/data.ts";
import { MemoryLeaseServer } from "../../../src/lease/memory/server.ts";
import type { LeaseReply, LeaseRequest } from "../../../src/lease/requests.ts";
import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { SkewedClock } from "../cluster/skewed-clock.ts";
import type { LeaseFault } from "./plan.ts";

/** The uptime of the lease servers at the start of a simulation. */
const INITIAL_SERVER_UPTIME_MS = 86_400_000;

export interface SimulatedLeaseServerOptions {
  readonly serverIndex: number;
  readonly clock: Clock;
  readonly settings: LeaseSettings;
  /** Called when an injected fault has actually affected the server. */
  onFaultTriggered(kind: LeaseFault["kind"]): void;
}

/** One simulated lease server, with its own clock. */
export class SimulatedLeaseServer {
  readonly serverIndex: number;
  readonly clock: SkewedClock;
  readonly #leaseServer: MemoryLeaseServer;
  readonly #globalClock: Clock;
  /** When the server will have finished all requests that have arrived, on the global clock. */
  #busyUntilMs = 0;
  #queuedRequests: (() => void)[] | undefined;
  #savedDataSnapshot: ServerData | undefined;
  #hasClockJumped = false;
  readonly #onFaultTriggered: SimulatedLeaseServerOptions["onFaultTriggered"];

  constructor({ serverIndex, clock, settings, onFaultTriggered }: SimulatedLeaseServerOptions) {
    this.serverIndex = serverIndex;
    this.clock = new SkewedClock(clock);
    this.#globalClock = clock;
    this.#onFaultTriggered = onFaultTriggered;
    const now = (): number => this.clock.now().wallMs;
    this.#leaseServer = new MemoryLeaseServer({
      settings,
      now,
      startedMs: now() - INITIAL_SERVER_UPTIME_MS,
    });
  }

  /** Calls `done` once the server has spent `serviceMs` on a request, after all earlier ones, like a disk that syncs each entry. */
  spendTime(serviceMs: number, done: () => void): void {
    const nowMs = this.#globalClock.now().monotonicMs;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + serviceMs;
    this.#globalClock.after(this.#busyUntilMs - nowMs, done);
  }

  /** Executes the request, or queues it while the server is paused. */
  executeOrQueueRequest(
    request: LeaseRequest,
    configuration: string,
    answer: (reply: LeaseReply) => void,
  ): void {
    const run = (): void => {
      if (this.#hasClockJumped) this.#onFaultTriggered("serverStep");
      this.#hasClockJumped = false;
      const reply = this.execute(request, configuration);
      if (reply !== undefined) answer(reply);
    };
    if (this.#queuedRequests === undefined) {
      run();
      return;
    }
    this.#onFaultTriggered("serverPause");
    this.#queuedRequests.push(run);
  }

  /** @returns undefined if the server does not reply */
  protected execute(request: LeaseRequest, configuration: string): LeaseReply | undefined {
    return this.#leaseServer.execute(request, configuration);
  }

  get isReady(): boolean {
    return this.#leaseServer.isReady;
  }

  /** Takes the snapshot that a restart with `older` data restores. */
  saveSnapshot(): void {
    this.#savedDataSnapshot = this.#leaseServer.snapshot();
  }

  /** Makes the server's wall clock jump by `byMs`. */
  jumpWallClock(byMs: number): void {
    this.saveSnapshot();
    this.#hasClockJumped = byMs !== 0;
    this.clock.stepWall(byMs);
  }

  restart(data: "kept" | "older" | "lost"): void {
    this.#leaseServer.restart(
      data === "kept" ? this.#leaseServer.snapshot() : data === "older" ? this.#savedDataSnapshot : undefined,
    );
  }

  eraseAllData(): void {
    this.#leaseServer.wipe();
  }

  /** Pauses the server. Incoming requests are queued until it resumes. */
  pause(): void {
    this.#queuedRequests ??= [];
  }

  resume(): void {
    const waiting = this.#queuedRequests ?? [];
    this.#queuedRequests = undefined;
    for (const run of waiting) run();
  }
}
