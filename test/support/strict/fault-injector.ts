import { fraction, type Random } from "../../../src/kernel/random.ts";
import { pause } from "../eventually.ts";
import type { ServerProcess } from "../servers/server-process.ts";
import type { Worker } from "../worker/worker-client.ts";
import type { NodeFault, NodeStormFixture, ServerFault, StormFixture } from "./storm-fixture.ts";

export interface FaultInjectorOptions {
  readonly random: Random;
  /** Called when the replacement for a killed node has started. */
  onStarted(worker: Worker): Promise<void>;
}

/** Randomly kills and suspends lease servers and nodes. At most one server and one node are down at a time. */
export class FaultInjector {
  readonly #fixture: StormFixture | NodeStormFixture;
  readonly #options: FaultInjectorOptions;
  readonly #faults = new Map<string, number>();
  #endsAtMs = 0;
  #runs = 0;

  constructor(fixture: StormFixture | NodeStormFixture, options: FaultInjectorOptions) {
    this.#fixture = fixture;
    this.#options = options;
  }

  /** The number of injected faults, by kind. */
  get faults(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.#faults].sort(([left], [right]) => (left < right ? -1 : 1)));
  }

  /**
   * Injects faults for this long, and resolves when all servers and nodes are back. Node faults stop early, so that the
   * names of failed nodes are taken over before the end.
   */
  async injectFor(ms: number): Promise<void> {
    this.#endsAtMs = performance.now() + ms;
    this.#runs += 1;
    const random = (what: string): Random => this.#options.random.fork(`${what} ${this.#runs}`);
    await Promise.all([this.#injectServerFaults(random("servers")), this.#injectNodeFaults(random("nodes"))]);
  }

  get #leftMs(): number {
    return this.#endsAtMs - performance.now();
  }

  async #injectServerFaults(random: Random): Promise<void> {
    if (!("serverFaults" in this.#fixture)) return;
    const { serverFaults, times } = this.#fixture;
    const faults = shuffledForEver(serverFaults, random);
    for (;;) {
      await this.#pause(times.betweenServers, random);
      if (this.#leftMs <= 0) return;
      const fault: ServerFault = faults.next().value;
      const server = await this.#fixture.pickServer(fault, random);
      this.#countFault(fault);
      if (fault.endsWith("killed")) {
        await server.kill();
        await this.#pause(times.serverKilled, random);
        await server.run();
      } else await this.#stop(server, times.serverStopped, random);
      await this.#fixture.waitUntilReady(server);
    }
  }

  async #injectNodeFaults(random: Random): Promise<void> {
    const { cluster, nodeFaults, settings, times } = this.#fixture;
    const faults = shuffledForEver(nodeFaults, random);
    // Other nodes can take over a failed node's names after slightly more than one TTL.
    const leftMs = (): number => this.#leftMs - 1.2 * settings.ttlMs;
    for (;;) {
      await this.#pause(times.betweenNodes, random);
      const workers = cluster.running;
      const worker = workers[random.u32() % workers.length];
      if (worker === undefined) continue;
      const fault: NodeFault = faults.next().value;
      // A short pause is not expected to cause a takeover, so the node need not hold names first.
      if (fault !== "node paused") await this.#holdFirst(worker, leftMs());
      if (leftMs() <= 0) {
        await worker.node.resumeStrictReleases();
        return;
      }
      this.#countFault(fault);
      if (fault === "node killed") {
        await cluster.kill(worker);
        await this.#options.onStarted(await cluster.add(worker.name));
        continue;
      }
      // After a short pause, the node still holds its leases, or they have only just expired.
      await this.#stop(worker, fault === "node paused" ? times.nodePaused : times.nodeStopped, random);
      await worker.node.resumeStrictReleases();
    }
  }

  /**
   * Makes the worker acquire names before its fault. It may get fewer if the previous failed node's names are not freed
   * in time.
   */
  async #holdFirst(worker: Worker, withinMs: number): Promise<void> {
    const { namesHeldBeforeFault, settings } = this.#fixture;
    if (namesHeldBeforeFault === 0) return;
    await worker.node.holdStrictNames(namesHeldBeforeFault, Math.min(withinMs, 1.5 * settings.ttlMs));
  }

  async #stop(
    process: ServerProcess | Worker,
    span: readonly [number, number],
    random: Random,
  ): Promise<void> {
    process.signal("SIGSTOP");
    try {
      await this.#pause(span, random);
    } finally {
      process.signal("SIGCONT");
    }
  }

  /** Sleeps for a random time in this range, which is in multiples of the lease TTL. */
  async #pause([least, most]: readonly [number, number], random: Random): Promise<void> {
    const drawnMs = (least + (most - least) * fraction(random)) * this.#fixture.settings.ttlMs;
    await pause(Math.max(0, Math.min(drawnMs, this.#leftMs)));
  }

  #countFault(what: ServerFault | NodeFault): void {
    this.#faults.set(what, (this.#faults.get(what) ?? 0) + 1);
  }
}

export function* shuffledForEver<T>(all: readonly T[], random: Random): Generator<T, never> {
  for (;;) {
    const left = [...all];
    while (left.length > 0) yield* left.splice(random.u32() % left.length, 1);
  }
}
