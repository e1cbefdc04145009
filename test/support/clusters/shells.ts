import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { type Environment, launch, launchShell } from "../../../src/api/launch.ts";
import type { Logger } from "../../../src/kernel/logging/logger.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import type { Clock } from "../../../src/kernel/time/clock.ts";
import { type NodeOptions, type NodeSettings, parseOptions } from "../../../src/node/options.ts";
import type { Shell } from "../../../src/node/shell.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { MultiServerNetwork } from "../../../tools/sim/cluster/multi-server-network.ts";
import { pendingStops } from "../memory/leaks.ts";

/** One log entry of a node. */
export interface LogLine {
  readonly level: keyof Logger;
  readonly message: string;
  readonly details: object;
}

/** A cluster of complete nodes on an in-memory bus, in virtual time. It needs no sockets and no real waiting. */
export class Shells {
  readonly clock = new VirtualClock();
  readonly network: MultiServerNetwork;
  readonly log: LogLine[] = [];
  readonly #random: SeededRandom;
  readonly #nodes: ClusterNode[] = [];

  constructor(seed: string) {
    this.#random = new SeededRandom(seed);
    this.network = new MultiServerNetwork({ clock: this.clock, random: this.#random.fork("network") });
    // Stop the nodes after the test, because the leak check finds more in a stopped node.
    pendingStops.push(() => this.#stopAll());
  }

  /** Starts a node, whose name is also its network address. Pass a clock to simulate clock errors. */
  async start(name: string, options: Partial<NodeOptions> = {}, clock?: Clock): Promise<ClusterNode> {
    return this.until(this.begin(name, options, clock));
  }

  /** Like `start`, but does not advance time. Use it for a start that may be slow or never finish. */
  begin(name: string, options: Partial<NodeOptions> = {}, clock?: Clock): Promise<ClusterNode> {
    return this.#keep(launch(...this.#prepare(name, options, clock)));
  }

  /** Starts a node and returns its internals, for tests that make it send messages that it normally never would. */
  async startShell(name: string, options: Partial<NodeOptions> = {}): Promise<Shell> {
    return this.until(launchShell(...this.#prepare(name, options)));
  }

  /** Like `begin`, for a program of this package on the embedded bus. */
  beginInPackage(name: string, ownPackage: NodeSettings["ownPackage"]): Promise<ClusterNode> {
    const [settings, environment] = this.#prepare(name, {});
    return this.#keep(launch({ ...settings, ownPackage }, environment));
  }

  #keep(started: Promise<ClusterNode>): Promise<ClusterNode> {
    started.then(
      (node) => this.#nodes.push(node),
      () => {},
    );
    return started;
  }

  #prepare(
    name: string,
    options: Partial<NodeOptions>,
    clock: Clock = this.clock,
  ): [NodeSettings, Environment] {
    const logger = this.#logger();
    const settings = parseOptions({ cluster: "test", name, logger, ...options });
    const random = this.#random.fork(`node:${name}`);
    return [settings, { clock, random, host: "host", bus: settings.bus ?? this.network.bus(name) }];
  }

  /** The log without the lines about normal events. */
  get problems(): LogLine[] {
    return this.log.filter(({ level }) => level === "warn" || level === "error");
  }

  async startAll<const N extends readonly string[]>(...names: N): Promise<{ [K in keyof N]: ClusterNode }> {
    const nodes: ClusterNode[] = [];
    for (const name of names) nodes.push(await this.start(name));
    return nodes as { [K in keyof N]: ClusterNode };
  }

  /** Advances virtual time until the promise settles. Time stands still during real file requests, as those of a large import. */
  async until<T>(promise: Promise<T>, withinMs = 120_000): Promise<T> {
    let settled = false;
    const mark = (): void => {
      settled = true;
    };
    promise.then(mark, mark);
    const endsAtMs = this.clock.now().monotonicMs + withinMs;
    await microtasks();
    while (!settled) {
      if (this.clock.now().monotonicMs > endsAtMs) throw new Error(`not settled within ${withinMs} ms`);
      if (!isUsingFiles() && !this.clock.runNext())
        throw new Error("nothing is left to happen, and it is not settled");
      await microtasks();
    }
    return promise;
  }

  async run(ms: number): Promise<void> {
    const endsAtMs = this.clock.now().monotonicMs + ms;
    await microtasks();
    while ((this.clock.nextAtMs ?? Number.POSITIVE_INFINITY) <= endsAtMs) {
      this.clock.runNext();
      await microtasks();
    }
    this.clock.runUntil(endsAtMs);
    await microtasks();
  }

  /** Advances virtual time until the condition is true. */
  async eventually(condition: () => boolean, withinMs = 60_000): Promise<void> {
    const endsAtMs = this.clock.now().monotonicMs + withinMs;
    while (!condition()) {
      if (this.clock.now().monotonicMs > endsAtMs)
        throw new Error(`not true within ${withinMs} ms: ${condition}`);
      await this.run(1);
    }
  }

  async #stopAll(): Promise<void> {
    await this.until(Promise.all(this.#nodes.map((node) => node.stop())));
    // Let the grace periods of hanging handlers expire.
    await this.run(60_000);
  }

  #logger(): Logger {
    const write =
      (level: keyof Logger) =>
      (details: object, message: string): void => {
        this.log.push({ level, message, details });
      };
    return { debug: write("debug"), info: write("info"), warn: write("warn"), error: write("error") };
  }
}

function isUsingFiles(): boolean {
  return process.getActiveResourcesInfo().some((type) => type.startsWith("FSReq") || type === "CloseReq");
}

/** Waits for all pending microtasks, which run before any `setImmediate` callback. */
function microtasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
