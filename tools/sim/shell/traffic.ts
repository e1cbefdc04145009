import { clusterMessages } from "../../../src/machine/protocol.ts";
import type { ObservedFrame } from "../../../src/testing/memory-bus.ts";
import type { SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import { readFrame, readSegments, STATE_FAMILY } from "../../../src/wire/frame.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";

/** How long the traffic of the idle cluster is counted. */
export const IDLE_MS = 5_000;

/**
 * The most that an idle node may send to one peer in `IDLE_MS`: heartbeats, and a few checksums and round-trip
 * measurements.
 */
const MAX_IDLE_TRAFFIC = { frames: 14, bytes: 4_000 } as const;

/** Snapshots may deliver each entry this many times on average, because one retry can cross a reply. */
const MAX_COPIES_PER_ENTRY = 2;
/** Repeating a table with fewer entries than this costs too little to matter. */
const SMALL_TABLE_ENTRIES = 10;

/** The part of `RunRecord` that the traffic checks need. */
interface TrafficRecord {
  readonly world: SimulatedCluster;
  worstFault(fromMs: number, names: readonly string[]): string | undefined;
  cover(name: string): void;
  fail(invariant: string, details: string): void;
}

interface SnapshotCounts {
  readonly distinct: Set<number>;
  entries: number;
}

/** Checks the limits on how much data nodes send to each other. */
export class TrafficChecker {
  readonly #record: TrafficRecord;
  /** The entries that arrived in snapshots, by sender, receiver and scope. */
  readonly #fetched = new Map<string, SnapshotCounts>();
  /** The traffic by sender and receiver. Undefined until the cluster is idle. */
  #idle: Map<string, { frames: number; bytes: number }> | undefined;

  constructor(record: TrafficRecord) {
    this.#record = record;
  }

  frame(observed: ObservedFrame): void {
    if (observed.isLost) return;
    this.#countSnapshots(observed);
    if (this.#idle === undefined) return;
    const pair = `${observed.from} to ${observed.to}`;
    const { frames, bytes } = this.#idle.get(pair) ?? { frames: 0, bytes: 0 };
    this.#idle.set(pair, { frames: frames + 1, bytes: bytes + observed.data.length });
  }

  /** Runs the quiescent cluster for `IDLE_MS`, and checks that it sends little traffic. */
  async checkIdle(): Promise<void> {
    this.#idle = new Map();
    await this.#record.world.runFor(IDLE_MS);
    for (const [pair, { frames, bytes }] of this.#idle) {
      if (frames > MAX_IDLE_TRAFFIC.frames || bytes > MAX_IDLE_TRAFFIC.bytes)
        this.#record.fail(
          "an idle cluster goes quiet",
          `${pair}: ${frames} frames, ${bytes} bytes in ${IDLE_MS} ms`,
        );
    }
    this.#idle = undefined;
  }

  #countSnapshots({ from, to, data }: ObservedFrame): void {
    const frame = readFrame(data);
    if (typeof frame === "string") return;
    const record = this.#record;
    const { nowMs } = record.world;
    for (const { family, content } of readSegments(frame.body) ?? []) {
      if (family !== STATE_FAMILY) continue;
      for (const message of clusterMessages.decodeAll(content)) {
        if (
          message.kind !== "snapshot" ||
          record.worstFault(nowMs - FAULT_EFFECT_MS, [from, to]) !== undefined
        )
          continue;
        const key = `scope ${message.scope} of ${frame.sender}, for ${to} of ${record.world.at(to)?.startedAtMs} ms`;
        const fetched = this.#fetched.get(key) ?? { distinct: new Set(), entries: 0 };
        this.#fetched.set(key, fetched);
        fetched.entries += message.entries.length;
        for (const { sequence } of message.entries) fetched.distinct.add(sequence);
        const { distinct, entries } = fetched;
        if (distinct.size > SMALL_TABLE_ENTRIES) record.cover("a large table is fetched");
        if (entries > MAX_COPIES_PER_ENTRY * distinct.size + SMALL_TABLE_ENTRIES)
          record.fail(
            "a table is sent over a link about once",
            `${key}: ${entries} entries for ${distinct.size}`,
          );
      }
    }
  }
}
