import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import type { ObjectStore } from "../../../src/features/objects/store.ts";
import type { NodeOptions } from "../../../src/node/options.ts";
import type { BusyProcessClock } from "../cluster/busy-process-clock.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { Bounds } from "./bounds.ts";
import { type LivenessTestPlan, NODE_COUNT, PEER } from "./plan.ts";

const POLL_MS = 100;

/** Whole nodes with default settings and lease servers, and the deadlines that they must meet. */
export class LivenessSimulation extends DurableObjectSimulation {
  readonly bounds: Bounds;
  /** True from the moment when `PEER` is killed or frozen, or begins to drain. */
  hasPeerDeparted = false;
  /** How many deadlines are still running. */
  unmet = 0;
  readonly #storeTurns: number;

  constructor(plan: LivenessTestPlan, tracer: TraceLineListener | undefined) {
    const fixed = { workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant: "strict", idleMs: 1 } as const;
    super({ ...plan, ...fixed, operations: [], faults: [] }, tracer);
    this.bounds = new Bounds(plan);
    this.#storeTurns = plan.storeTurns ?? 1;
  }

  protected override optionsOfNode(): Partial<NodeOptions> {
    return {};
  }

  protected override setUpNodeAfterJoining(): void {}

  /** The indexes of the nodes that have not departed. */
  get healthy(): number[] {
    return Array.from({ length: this.hasPeerDeparted ? PEER : NODE_COUNT }, (_, index) => index);
  }

  isHealthy(index: number): boolean {
    return this.healthy.includes(index);
  }

  node(index: number): ClusterNode {
    const node = this.cluster.at(`n${index}`)?.node;
    if (node === undefined) throw new Error(`n${index} is not running`);
    return node;
  }

  clockOf(index: number): BusyProcessClock {
    const clock = this.cluster.at(`n${index}`)?.clock;
    if (clock === undefined) throw new Error(`n${index} is not running`);
    return clock;
  }

  /** Resolves when the node can run its program: at once, or between two jobs. */
  turnOf(index: number): Promise<void> {
    return new Promise((resolve) => this.clockOf(index).read(resolve));
  }

  /** The shared store, whose replies reach this node like any other input. */
  storeOf(index: number): ObjectStore {
    const clock = this.clockOf(index);
    const read = async <T>(reply: T): Promise<T> => {
      for (let turn = 0; turn < this.#storeTurns; turn += 1)
        await new Promise<void>((resolve) => clock.read(resolve));
      return reply;
    };
    return {
      claim: (...given) => this.store.claim(...given).then(read),
      save: (...given) => this.store.save(...given).then(read),
      due: (...given) => this.store.due(...given).then(read),
    };
  }

  /** Reports a violation unless `work` settles within `ms`. */
  async within<T>(ms: number, invariant: string, what: string, work: Promise<T>): Promise<T> {
    const cancel = this.cluster.clock.after(ms, () =>
      this.reportViolation(invariant, `${what} takes more than ${ms} ms`),
    );
    this.unmet += 1;
    try {
      return await work;
    } finally {
      this.unmet -= 1;
      cancel();
    }
  }

  until(condition: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const poll = (): void => void (condition() ? resolve() : this.cluster.clock.after(POLL_MS, poll));
      poll();
    });
  }
}
