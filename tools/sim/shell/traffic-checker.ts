import { clusterMessages } from "../../../src/machine/protocol.ts";
import type { ObservedFrame } from "../../../src/testing/memory-bus.ts";
import type { SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import { readFrame, readSegments, STATE_FAMILY } from "../../../src/wire/frame.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";

/** How long the traffic of the idle cluster is counted. */
export const IDLE_TRAFFIC_MEASUREMENT_PERIOD_MS = 5_000;

/**
 * The most that an idle node may send to one peer in `IDLE_TRAFFIC_MEASUREMENT_PERIOD_MS`: heartbeats, and a few checksums and round-trip
 * measurements.
 */
const MAX_IDLE_TRAFFIC_PER_PEER = { frames: 14, bytes: 4_000 } as const;

/** Snapshots may deliver each entry this many times on average, because one retry can cross a reply. */
const MAX_TRANSMISSIONS_PER_REGISTRY_ENTRY = 2;
/** Repeating a table with fewer entries than this costs too little to matter. */
const SMALL_REGISTRY_ENTRY_COUNT = 10;

/** The part of `SimulationRecord` that the traffic checks need. */
interface TrafficCheckerContext {
  readonly world: SimulatedCluster;
  worstFaultSeverity(fromMs: number, names: readonly string[]): string | undefined;
  recordCoverage(name: string): void;
  fail(invariant: string, details: string): void;
}

interface RegistrySnapshotEntryCounts {
  readonly distinctEntries: Set<number>;
  entries: number;
}

/** Checks the limits on how much data nodes send to each other. */
export class TrafficChecker {
  readonly #simulationRecord: TrafficCheckerContext;
  /** The entries that arrived in snapshots, by sender, receiver and scope. */
  readonly #receivedRegistryEntryCounts = new Map<string, RegistrySnapshotEntryCounts>();
  /** The traffic by sender and receiver. Undefined until the cluster is idle. */
  #idleTraffic: Map<string, { frames: number; bytes: number }> | undefined;

  constructor(record: TrafficCheckerContext) {
    this.#simulationRecord = record;
  }

  recordFrame(observed: ObservedFrame): void {
    if (observed.isLost) return;
    this.#countRegistrySnapshotEntries(observed);
    if (this.#idleTraffic === undefined) return;
    const pair = `${observed.from} to ${observed.to}`;
    const { frames, bytes } = this.#idleTraffic.get(pair) ?? { frames: 0, bytes: 0 };
    this.#idleTraffic.set(pair, { frames: frames + 1, bytes: bytes + observed.data.length });
  }

  /** Runs the quiescent cluster for `IDLE_TRAFFIC_MEASUREMENT_PERIOD_MS`, and checks that it sends little traffic. */
  async checkIdleClusterTraffic(): Promise<void> {
    this.#idleTraffic = new Map();
    await this.#simulationRecord.world.runFor(IDLE_TRAFFIC_MEASUREMENT_PERIOD_MS);
    for (const [pair, { frames, bytes }] of this.#idleTraffic) {
      if (frames > MAX_IDLE_TRAFFIC_PER_PEER.frames || bytes > MAX_IDLE_TRAFFIC_PER_PEER.bytes)
        this.#simulationRecord.fail(
          "an idle cluster goes quiet",
          `${pair}: ${frames} frames, ${bytes} bytes in ${IDLE_TRAFFIC_MEASUREMENT_PERIOD_MS} ms`,
        );
    }
    this.#idleTraffic = undefined;
  }

  #countRegistrySnapshotEntries({ from, to, data }: ObservedFrame): void {
    const frame = readFrame(data);
    if (typeof frame === "string") return;
    const record = this.#simulationRecord;
    const { nowMs } = record.world;
    for (const { family, content } of readSegments(frame.body) ?? []) {
      if (family !== STATE_FAMILY) continue;
      for (const message of clusterMessages.decodeAll(content)) {
        if (
          message.kind !== "snapshot" ||
          record.worstFaultSeverity(nowMs - MAX_FAULT_DETECTION_TIME_MS, [from, to]) !== undefined
        )
          continue;
        const key = `scope ${message.scope} of ${frame.sender}, for ${to} of ${record.world.at(to)?.startedAtMs} ms`;
        const fetched = this.#receivedRegistryEntryCounts.get(key) ?? {
          distinctEntries: new Set(),
          entries: 0,
        };
        this.#receivedRegistryEntryCounts.set(key, fetched);
        fetched.entries += message.entries.length;
        for (const { sequence } of message.entries) fetched.distinctEntries.add(sequence);
        const { distinctEntries: distinct, entries } = fetched;
        if (distinct.size > SMALL_REGISTRY_ENTRY_COUNT) record.recordCoverage("a large table is fetched");
        if (entries > MAX_TRANSMISSIONS_PER_REGISTRY_ENTRY * distinct.size + SMALL_REGISTRY_ENTRY_COUNT)
          record.fail(
            "a table is sent over a link about once",
            `${key}: ${entries} entries for ${distinct.size}`,
          );
      }
    }
  }
}
