import { beforeAll, expect, test } from "vitest";
import { MachineCluster, type MachineNode } from "../../support/clusters/machine-cluster.ts";
import { countCollectionWork } from "../../support/counted-collections.ts";

const FEW = 300;
const MANY = 6_000;
const MEASURED = 300;
const AT_ONCE = 2_000;

interface Cost {
  readonly frames: number;
  readonly bytes: number;
  readonly steps: number;
  readonly collections: number;
}

/** Three nodes that register names and count the cost. */
class RegistrationMeter {
  readonly cluster = new MachineCluster({ seed: "work" });
  readonly #nodes: readonly MachineNode[];
  readonly #pids;
  #steps = 0;
  #registered = 0;

  constructor() {
    this.#nodes = this.cluster.startMany(["a", "b", "c"]);
    this.#pids = this.#nodes.map((node) => node.spawn());
    for (const node of this.#nodes) {
      node.afterStep = () => {
        this.#steps += 1;
      };
    }
  }

  fillTo(names: number): void {
    while (this.#registered < names) this.#register(Math.min(AT_ONCE, names - this.#registered));
    this.cluster.run(1_000);
  }

  /** Measures the cost of one registration, summed over all nodes, at the current table size. */
  measure(): Cost {
    const before = { frames: this.cluster.frames, bytes: this.cluster.bytes, steps: this.#steps };
    const collections = countCollectionWork(() => {
      for (let count = 0; count < MEASURED; count += 1) this.#register(1);
    });
    return {
      frames: (this.cluster.frames - before.frames) / MEASURED,
      bytes: (this.cluster.bytes - before.bytes) / MEASURED,
      steps: (this.#steps - before.steps) / MEASURED,
      collections: collections / MEASURED,
    };
  }

  namesOnEachNode(): number[] {
    return this.#nodes.map((node) => node.machine.names("default")?.count() ?? 0);
  }

  #register(count: number): void {
    const asked = Array.from({ length: count }, () => {
      const turn = this.#registered % this.#nodes.length;
      const [node, pid] = [this.#nodes[turn], this.#pids[turn]];
      if (node === undefined || pid === undefined) throw new Error("three nodes");
      this.#registered += 1;
      return { node, request: node.register(`name-${String(this.#registered).padStart(7, "0")}`, pid) };
    });
    this.cluster.runUntil(() => asked.every(({ node, request }) => node.answers.has(request)), 60_000);
    for (const { node, request } of asked) {
      expect(node.answers.get(request)?.kind).toBe("registration");
      node.answers.delete(request);
    }
  }
}

let few: Cost;
let many: Cost;

beforeAll(() => {
  const meter = new RegistrationMeter();
  meter.fillTo(FEW);
  few = meter.measure();
  meter.fillTo(MANY);
  many = meter.measure();
  meter.cluster.run(1_000);
  expect(meter.namesOnEachNode()).toEqual([MANY + MEASURED, MANY + MEASURED, MANY + MEASURED]);
});

test.each([
  ["network frames", "frames"],
  ["state machine steps", "steps"],
  ["Map and Set operations", "collections"],
] as const)(
  `registering a name takes about as many %s with ${MANY} existing names as with ${FEW}`,
  (_unit, kind) => {
    expect(few[kind]).toBeGreaterThan(1);
    expect(many[kind]).toBeLessThan(few[kind] * 1.05);
  },
);

test(`registering a name sends about as many bytes with ${MANY} existing names as with ${FEW}`, () => {
  expect(few.bytes).toBeGreaterThan(1);
  expect(many.bytes).toBeLessThan(few.bytes * 1.15);
});
