import { makeIncarnation, makeNodeId, type NodeId } from "../src/kernel/ids.ts";
import { fraction, SeededRandom } from "../src/kernel/random.ts";
import { type ClusterMessage, clusterMessages } from "../src/machine/protocol.ts";
import { DEFAULT_TIMES } from "../src/monitor/settings.ts";
import { VirtualClock } from "../src/testing/virtual-clock.ts";
import { SEGMENT_BYTES } from "../src/wire/frame.ts";
import type { TestPlan } from "../tools/sim/plans/plan.ts";
import { SimulatedNode, type SimulatedNodeEnvironment } from "../tools/sim/state-machine/node.ts";

const DELAY_MS = [0.1, 5] as const;
const ARBITER_TIMEOUT_MS = 3_000;

/** What stands before a frame's segments, besides the sender's id. */
const HEADER_BYTES = 38;

/** Nobody does anything. */
const PLAN: TestPlan = {
  format: 1,
  seed: "mirrored",
  nodes: 1,
  processes: 0,
  probeEveryMs: DEFAULT_TIMES.probeEveryMs,
  delayMs: [...DELAY_MS],
  turnMs: [0, 0],
  resolverMs: [0, 0],
  resolver: "oldest",
  restAtMs: 0,
  operations: [],
  faults: [],
};

/**
 * A cluster of which only one node is simulated: all others do what it does, each from its own place. What it says to the node
 * `n` places on, the node `n` places back has said to it. So a thousand idle nodes cost no more than one of them.
 */
export class MirroredCluster implements SimulatedNodeEnvironment {
  readonly plan = PLAN;
  readonly random = new SeededRandom(PLAN.seed);
  readonly clock = new VirtualClock();
  readonly triggeredFaultKinds: SimulatedNodeEnvironment["triggeredFaultKinds"] = new Set();
  eventCount = 0;
  /** What the node has received, in messages of the bus. */
  frames = 0;
  bytes = 0;
  probes = 0;
  readonly #ids: readonly NodeId[];
  readonly #places: ReadonlyMap<string, number>;
  readonly #node: SimulatedNode;
  readonly #lastAtMs: number[] = [];

  constructor(size: number) {
    this.#ids = Array.from({ length: size }, (_, place) =>
      makeNodeId(`n${place}`, makeIncarnation(this.clock.now().wallMs, [place, place])),
    );
    this.#places = new Map(this.#ids.map((id, place) => [id, place]));
    const [self] = this.#ids;
    if (self === undefined) throw new Error("a cluster has at least one node");
    this.#node = new SimulatedNode(this, self, 0, { ...DEFAULT_TIMES, arbiterTimeoutMs: ARBITER_TIMEOUT_MS });
    this.#node.enqueueInput({ kind: "start", serverId: this.#node.brokerServerId, replaces: true });
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  get isReady(): boolean {
    return this.#node.isReady;
  }

  transmitMessages(
    _from: SimulatedNode,
    to: NodeId | undefined,
    _scope: string | undefined,
    messages: readonly ClusterMessage[],
  ): void {
    const size = this.#ids.length;
    if (to !== undefined) {
      this.#hear(size - (this.#places.get(to) ?? 0), messages);
      return;
    }
    for (let place = 1; place < size; place += 1) this.#hear(place, messages);
  }

  /** The node at that place has said this, as seen from there. */
  #hear(place: number, messages: readonly ClusterMessage[]): void {
    const from = this.#ids[place];
    if (from === undefined) throw new Error(`nobody is at place ${place}`);
    const stamp = this.#node.stateMachine.stamp(this.#node.clock.now());
    const [least, most] = DELAY_MS;
    const delayMs = least + fraction(this.random) * (most - least);
    // Frames of one node never overtake each other.
    const atMs = Math.max(this.nowMs + delayMs, this.#lastAtMs[place] ?? 0);
    this.#lastAtMs[place] = atMs;
    this.clock.after(atMs - this.nowMs, () => {
      const body = Buffer.concat(
        messages.map((message) => clusterMessages.encode(this.#seenFrom(place, message))),
      );
      this.frames += 1;
      this.bytes += HEADER_BYTES + from.length + SEGMENT_BYTES + body.length;
      this.#node.enqueueInput({ kind: "frame", from, stamp, messages: clusterMessages.decodeAll(body) });
    });
  }

  /** The same with each node in it as many places on. */
  #seenFrom<T>(place: number, value: T): T {
    if (typeof value === "string") {
      const own = this.#places.get(value);
      return own === undefined ? value : (this.#ids[(own + place) % this.#ids.length] as T);
    }
    if (Array.isArray(value)) return value.map((each) => this.#seenFrom(place, each)) as T;
    if (value === null || typeof value !== "object" || value instanceof Uint8Array) return value;
    const entries = Object.entries(value).map(([key, each]) => [key, this.#seenFrom(place, each)]);
    return Object.fromEntries(entries) as T;
  }

  queryServerAbout(): void {}

  checkForBroadcastSubscribers(): void {}

  /** Each node probes one other, so it is probed as often as it probes. */
  probeNodeLiveness(): void {
    this.probes += 1;
  }

  afterStateTransition(): void {
    this.eventCount += 1;
  }

  afterSideEffectsApplied(): void {}

  onNodeReady(): void {}

  onNodeExited(): void {}

  runConflictResolver(): void {}

  throwInvariantViolation(invariant: string, seen: string): never {
    throw new Error(`${invariant}: ${seen}`);
  }
}
