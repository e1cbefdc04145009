import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { launch } from "../../../src/api/launch.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { parseOptions } from "../../../src/node/options.ts";
import { repeatInImmediates } from "../../../src/testing/immediates.ts";
import {
  type ClusterParts,
  type NodeInstance,
  SimulatedCluster,
  type SimulatedClusterOptions,
} from "../../../src/testing/simulated-cluster.ts";
import { BusyProcessClock } from "./busy-process-clock.ts";
import { MultiServerNetwork, type MultiServerOptions } from "./multi-server-network.ts";

interface FullNodeClusterOptions
  extends SimulatedClusterOptions,
    Pick<MultiServerOptions, "onFrame" | "serverOf"> {
  /** The shortest and the longest turn of a node's event loop. */
  readonly turnMs: readonly [number, number];
}

export type FullNode = NodeInstance<BusyProcessClock>;

/** The cluster of `simulate`, with the faults that only the simulator injects. */
export class FullNodeCluster extends SimulatedCluster<BusyProcessClock, MultiServerNetwork> {
  readonly #serverOf: MultiServerOptions["serverOf"];
  #duplicates = 0;

  constructor(options: FullNodeClusterOptions) {
    const { onFrame, serverOf, turnMs } = options;
    const parts: ClusterParts<BusyProcessClock, MultiServerNetwork> = {
      createClock: (global, random) =>
        new BusyProcessClock(global, turnDurations(turnMs, random.fork("turns"))),
      createNetwork: (network) => new MultiServerNetwork({ ...network, onFrame, serverOf }),
    };
    super(parts, options);
    this.#serverOf = serverOf;
  }

  /** Starts a second OS process with the name of a running node. */
  async startNamesake(name: string): Promise<ClusterNode> {
    this.#duplicates += 1;
    const label = `${name}, again ${this.#duplicates}`;
    const random = this.random.fork(`namesake:${label}`);
    const clock = this.parts.createClock(this.clock, random);
    const settings = parseOptions({ logger: this.loggerOf(label), cluster: "simulated", name });
    this.tell(name, "is started once more", "input");
    const bus = this.network.bus(label, { serverId: this.#serverOf?.(name) });
    return launch(settings, { clock, random, host: "simulated", bus });
  }

  /** Advances virtual time by `ms`. */
  async runFor(ms: number): Promise<void> {
    const endsAtMs = this.nowMs + ms;
    await this.run(() => (this.clock.nextAtMs ?? Number.POSITIVE_INFINITY) > endsAtMs);
    this.clock.runUntil(endsAtMs);
    // Lets all promise callbacks run.
    await repeatInImmediates(() => false);
  }
}

function turnDurations([least, most]: readonly [number, number], random: Random): () => number {
  return () => (most === 0 ? 0 : least + fraction(random) * (most - least));
}
