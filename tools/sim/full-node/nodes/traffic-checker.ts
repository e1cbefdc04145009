import { clusterMessages } from "../../../../src/machine/protocol.ts";
import { readFrame, readSegments, STATE_FAMILY } from "../../../../src/wire/frame.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { FullNodeCluster } from "../../cluster/full-node-cluster.ts";
import type { ObservedFrame } from "../../cluster/multi-server-network.ts";

/** How long the traffic of the idle cluster is counted. */
export const IDLE_TRAFFIC_WINDOW_MS = 5_000;

/**
 * The most that an idle node may send to one peer in `IDLE_TRAFFIC_WINDOW_MS`: heartbeats, and a few checksums and round-trip
 * measurements.
 */
const MAX_IDLE_TRAFFIC_PER_PEER = { frames: 14, bytes: 4_000 } as const;

/** Snapshots may deliver each entry this many times on average, because one retry can cross a reply. */
const MAX_SENDS_PER_SNAPSHOT_ENTRY = 2;
/** Repeating a table with fewer entries than this costs too little to matter. */
const TOLERATED_EXTRA_SNAPSHOT_ENTRIES = 10;

/** The part of `SimulationRecorder` that the traffic checks need. */
interface TrafficCheckerContext {
  readonly cluster: FullNodeCluster;
  worstFaultSeveritySince(fromMs: number, names: readonly string[]): string | undefined;
  recordCoverage(name: string): void;
  reportViolation(invariant: string, details: string): void;
}

interface ReceivedSnapshotEntries {
  readonly distinctEntryIds: Set<number>;
  entryCountIncludingDuplicates: number;
}

/** Checks the limits on how much data nodes send to each other. */
export class TrafficChecker {
  readonly #runRecorder: TrafficCheckerContext;
  /** The entries that arrived in snapshots, by sender, receiver and scope. */
  readonly #receivedSnapshotEntries = new Map<string, ReceivedSnapshotEntries>();
  /** The traffic by sender and receiver. Undefined until the cluster is idle. */
  #idleTrafficByNodePair: Map<string, { frames: number; bytes: number }> | undefined;

  constructor(record: TrafficCheckerContext) {
    this.#runRecorder = record;
  }

  recordFrame(observed: ObservedFrame): void {
    if (observed.isLost) return;
    this.#countSnapshotEntries(observed);
    if (this.#idleTrafficByNodePair === undefined) return;
    const pair = `${observed.from} to ${observed.to}`;
    const { frames, bytes } = this.#idleTrafficByNodePair.get(pair) ?? { frames: 0, bytes: 0 };
    this.#idleTrafficByNodePair.set(pair, { frames: frames + 1, bytes: bytes + observed.data.length });
  }

  /** Runs the quiescent cluster for `IDLE_TRAFFIC_WINDOW_MS`, and checks that it sends little traffic. */
  async checkIdleClusterTraffic(): Promise<void> {
    this.#idleTrafficByNodePair = new Map();
    await this.#runRecorder.cluster.runFor(IDLE_TRAFFIC_WINDOW_MS);
    for (const [pair, { frames, bytes }] of this.#idleTrafficByNodePair) {
      if (frames > MAX_IDLE_TRAFFIC_PER_PEER.frames || bytes > MAX_IDLE_TRAFFIC_PER_PEER.bytes)
        this.#runRecorder.reportViolation(
          "an idle cluster goes quiet",
          `${pair}: ${frames} frames, ${bytes} bytes in ${IDLE_TRAFFIC_WINDOW_MS} ms`,
        );
    }
    this.#idleTrafficByNodePair = undefined;
  }

  #countSnapshotEntries({ from, to, data }: ObservedFrame): void {
    const frame = readFrame(data);
    if (typeof frame === "string") return;
    const record = this.#runRecorder;
    const { nowMs } = record.cluster;
    for (const { family, content } of readSegments(frame) ?? []) {
      if (family !== STATE_FAMILY) continue;
      for (const message of clusterMessages.decodeAll(content)) {
        if (
          message.kind !== "snapshot" ||
          record.worstFaultSeveritySince(nowMs - MAX_FAILURE_DETECTION_MS, [from, to]) !== undefined
        )
          continue;
        const key = `scope ${message.scope} of ${frame.sender}, for ${to} of ${record.cluster.at(to)?.startedAtMs} ms`;
        const fetched = this.#receivedSnapshotEntries.get(key) ?? {
          distinctEntryIds: new Set(),
          entryCountIncludingDuplicates: 0,
        };
        this.#receivedSnapshotEntries.set(key, fetched);
        fetched.entryCountIncludingDuplicates += message.entries.length;
        for (const { sequence } of message.entries) fetched.distinctEntryIds.add(sequence);
        const { distinctEntryIds: distinct, entryCountIncludingDuplicates } = fetched;
        if (distinct.size > TOLERATED_EXTRA_SNAPSHOT_ENTRIES)
          record.recordCoverage("a large table is fetched");
        if (
          entryCountIncludingDuplicates >
          MAX_SENDS_PER_SNAPSHOT_ENTRY * distinct.size + TOLERATED_EXTRA_SNAPSHOT_ENTRIES
        )
          record.reportViolation(
            "a table is sent over a link about once",
            `${key}: ${entryCountIncludingDuplicates} entries for ${distinct.size}`,
          );
      }
    }
  }
}
