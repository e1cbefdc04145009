import fc from "fast-check";
import { expect, test } from "vitest";
import { JobBalance } from "../../../../../src/features/singleton/family/balance.ts";
import { JobPlacement, type Order } from "../../../../../src/features/singleton/family/placement.ts";
import type { HostView } from "../../../../../src/features/singleton/family/planned-host.ts";
import { PlannedHost } from "../../../../../src/features/singleton/family/planned-host.ts";
import type { CandidateView } from "../../../../../src/features/singleton/family/planned-job.ts";

const REBALANCE_AFTER_MS = 30_000;
const MAX_STEPS = 3_000;

const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);
const spread = (counts: readonly number[]): number => Math.max(...counts) - Math.min(...counts);

/** Hosts that obey a planner. A key's oldest candidate runs its job. */
class Model {
  readonly hosts = new Map<string, HostView["state"]>();
  readonly candidates = new Map<string, string[]>();
  readonly obeyed: Order[] = [];
  keys = new Set<string>();
  /** The keys whose `start` never returns. */
  readonly hanging = new Set<string>();
  readonly limits = new Map<string, number>();
  /** How long after its `add` a job runs. */
  startMs = (_host: string, _key: string): number => 0;
  readonly #runsAtMs = new Map<string, number>();
  visits = 0;
  #placement: JobPlacement | undefined;
  #nowMs = 0;
  #nextId = 0;
  readonly #options: { strict: boolean; rebalanceAfterMs: number; concurrentMoves: number };

  /** @param counts how many jobs each host runs already */
  constructor(
    counts: readonly number[],
    rebalanceAfterMs = REBALANCE_AFTER_MS,
    strict = false,
    concurrentMoves = 1,
  ) {
    this.#options = { strict, rebalanceAfterMs, concurrentMoves };
    for (const count of counts) {
      const host = this.addHost();
      for (let index = 0; index < count; index += 1) this.candidates.set(this.addKey(), [host]);
    }
  }

  get counts(): number[] {
    return [...this.hosts.keys()].map((id) => this.keysOn(id).length);
  }

  get addedKeys(): string[] {
    return this.obeyed.flatMap(({ key, kind }) => (kind === "add" ? key : [])).sort();
  }

  keysOn(id: string): string[] {
    return [...this.keys].filter((key) => this.hostsOf(key)[0] === id).sort();
  }

  hostsOf(key: string): string[] {
    return this.candidates.get(key)?.filter((id) => this.hosts.has(id)) ?? [];
  }

  addHost(): string {
    this.hosts.set(`h${this.#nextId}`, "usable");
    return `h${this.#nextId++}`;
  }

  addKey(): string {
    this.keys.add(`k${this.#nextId}`);
    return `k${this.#nextId++}`;
  }

  replacePlanner(): void {
    this.#placement = undefined;
  }

  /** Returns when the next step is due. */
  step(losesOrders = false): number {
    this.#placement ??= new JobPlacement({ ...this.#options, candidatesOf: (key) => this.#viewsOf(key) });
    const placement = this.#placement;
    const views = Array.from(this.hosts, ([id, state]) => ({
      id,
      node: id,
      state,
      maxJobs: this.limits.get(id),
    }));
    placement.setKeys(new Set(this.keys), this.#nowMs);
    if (placement.setHosts(views, this.#nowMs))
      for (const key of this.candidates.keys()) placement.touch(key, this.#nowMs);
    const { dueAtMs, orders } = placement.step(this.#nowMs);
    for (const order of orders) {
      if (!losesOrders) this.#obey(order);
      placement.answered(order);
      placement.touch(order.key, this.#nowMs);
    }
    return dueAtMs;
  }

  /** Steps only when the planner asks for it. */
  run(forMs = Number.MAX_VALUE, afterStep = (): void => {}): this {
    const endsAtMs = this.#nowMs + forMs;
    for (let steps = 0; steps < MAX_STEPS; steps += 1) {
      const dueAtMs = this.step();
      afterStep();
      if (dueAtMs >= endsAtMs) return this;
      this.#nowMs = dueAtMs;
    }
    throw new Error("The plan never settles.");
  }

  wait(ms: number): void {
    const endsAtMs = this.#nowMs + ms;
    this.run(ms).#nowMs = endsAtMs;
  }

  #obey(order: Order): void {
    const { host, key, kind } = order;
    const others = this.hostsOf(key).filter((id) => id !== host);
    expect(this.keys.has(key)).toBe(kind !== "remove");
    if (kind === "release") expect(others).not.toEqual([]);
    if (kind === "add") expect(this.hosts.get(host)).toMatch(/usable|impaired/);
    this.candidates.set(key, kind === "add" ? [...others, host] : others);
    if (kind === "add") this.#runsAtMs.set(host + key, this.#nowMs + this.startMs(host, key));
    this.obeyed.push(order);
  }

  #viewsOf(key: string): CandidateView[] {
    const phaseOn = (host: string) =>
      this.hanging.has(key) || this.#nowMs < (this.#runsAtMs.get(host + key) ?? 0) ? "starting" : "running";
    this.visits += 1;
    return this.hostsOf(key).map((host, index) => ({
      host,
      phase: index > 0 ? "waiting" : phaseOn(host),
      failures: 0,
    }));
  }
}

const anyCounts = fc.array(fc.nat(12), { minLength: 2, maxLength: 7 });

test("a new key goes to a host with the fewest jobs", () =>
  fc.assert(
    fc.property(anyCounts, (counts) => {
      const model = new Model(counts, Number.POSITIVE_INFINITY);
      const key = model.addKey();
      expect(model.run().addedKeys).toEqual([key]);
      expect(model.keysOn(model.hostsOf(key).join())).toHaveLength(Math.min(...counts) + 1);
    }),
  ));

test("balancing waits, and then makes the fewest moves, one at a time for each host", () =>
  fc.assert(
    fc.property(anyCounts, (counts) => {
      const model = new Model(counts);
      expect(model.run(REBALANCE_AFTER_MS).obeyed).toEqual([]);
      model.run(undefined, () => {
        const moving = [...model.candidates.values()].filter(({ length }) => length > 1).flat();
        expect(new Set(moving).size).toBe(moving.length);
      });
      const surpluses = [...counts]
        .sort((a, b) => a - b)
        .map((count, rank) => Math.max(0, count - Math.floor((sum(counts) + rank) / counts.length)));
      expect(spread(model.counts)).toBeLessThanOrEqual(1);
      expect(model.addedKeys).toHaveLength(sum(surpluses));
    }),
  ));

test("only a dead host's jobs move, and the counts stay even", () =>
  fc.assert(
    fc.property(anyCounts, (counts) => {
      const model = new Model(new Model(counts).run().counts).run();
      const orphans = model.keysOn("h0");
      model.hosts.delete("h0");
      model.step();
      expect(model.addedKeys).toEqual(orphans);
      expect(spread(model.counts)).toBeLessThanOrEqual(1);
      expect(model.run().addedKeys).toEqual(orphans);
    }),
  ));

test("a rolling deploy of a balanced cluster moves each job once, in any order", () =>
  fc.assert(
    fc.property(anyCounts, fc.nat(), (counts, choice) => {
      const model = new Model(new Model(counts).run().counts).run();
      for (const old = [...model.hosts.keys()]; old.length > 0; ) {
        const [id = ""] = old.splice(choice % old.length, 1);
        model.addHost();
        model.hosts.set(id, "leaving");
        model.replacePlanner();
        expect(model.run(REBALANCE_AFTER_MS).keysOn(id)).toEqual([]);
        model.hosts.delete(id);
      }
      expect(model.run().addedKeys).toEqual([...model.keys].sort());
    }),
  ));

test("a start that hangs does not keep the other jobs from being balanced", () =>
  fc.assert(
    fc.property(anyCounts, (counts) => {
      const model = new Model(counts);
      const key = model.addKey();
      model.hanging.add(key);
      model.run(3 * REBALANCE_AFTER_MS).keys.delete(key);
      expect(spread(model.counts)).toBeLessThanOrEqual(1);
    }),
    { numRuns: 20 },
  ));

test("concurrentMoves limits each host's moves, and adds none", () => {
  const model = new Model([30, 11, 0, 0], 0, false, 4);
  model.step();
  expect(model.addedKeys).toHaveLength(5);
  expect(model.run().counts).toEqual([11, 10, 10, 10]);
  expect(model.addedKeys).toHaveLength(20);
});

test("slow moves do not overshoot", () => {
  const model = new Model([12, 0, 0], 0, false, 2);
  model.startMs = (host) => (host === "h13" ? 40_000 : 0);
  expect([model.run().counts, model.addedKeys.length]).toEqual([[4, 4, 4], 8]);
});

test("J8: one start that hangs does not keep a new host empty", () => {
  const model = new Model([8, 0], 0);
  model.startMs = (_, key) => (key === "k1" ? Number.POSITIVE_INFINITY : 0);
  expect(model.run(200_000).counts).toEqual([4, 4]);
});

test("J8: a host on which every start hangs gets only two jobs", () => {
  const model = new Model([12, 0, 0], 0);
  model.startMs = (host) => (host === "h13" ? Number.POSITIVE_INFINITY : 0);
  expect(model.run(700_000).counts).toEqual([5, 2, 5]);
});

test("hosts with different limits are balanced, and waiting keys cost no steps", () => {
  const model = new Model([20, 0, 0]);
  model.limits.set("h0", 20).set("h21", 2).set("h22", 10);
  expect(model.run().counts).toEqual([9, 2, 9]);
  for (let index = 0; index < 20; index += 1) model.addKey();
  expect([model.run().counts, model.step()]).toEqual([[20, 2, 10], Number.POSITIVE_INFINITY]);
});

test.each([0, 20_000])("a crash loop with pauses of %i ms does not block the balance", (downMs) => {
  const model = new Model([12, 0, 0]);
  for (let round = 0; round < 6; round += 1) {
    const id = model.addHost();
    model.wait(20_000);
    model.hosts.delete(id);
    model.wait(downMs);
  }
  expect([model.counts, model.addedKeys.length]).toEqual([[4, 4, 4], 8]);
});

test("a node that crashes as soon as it takes part does not postpone the balance", () => {
  const balance = new JobBalance(30_000);
  const hostOf = (id: string) => new PlannedHost({ id, node: id, state: "usable" });
  const [full, empty, crashing, restarted] = [hostOf("a"), hostOf("b"), hostOf("c"), hostOf("d")];
  balance.hostsChanged([full, empty], [full, empty], 0);
  balance.hostsChanged([crashing], [full, empty, crashing], 1_000);
  balance.hostsChanged([crashing], [full, empty], 33_000);
  balance.hostsChanged([restarted], [full, empty, restarted], 35_000);
  const loads = [
    { host: full, settled: 9, all: 9, moves: 0 },
    { host: empty, settled: 0, all: 0, moves: 0 },
  ];
  expect([...balance.moves(loads, 36_000)]).toEqual([[full, empty]]);
});

const EVENTS = {
  join: (model) => model.addHost(),
  kill: (model, host) => model.hosts.delete(host),
  leave: (model, host) => model.hosts.set(host, "leaving"),
  suspect: (model, host) => model.hosts.set(host, "impaired"),
  addKey: (model) => model.addKey(),
  removeKeys: (model, host) => model.keysOn(host).map((key) => model.keys.delete(key)),
  replacePlanner: (model) => model.replacePlanner(),
  wait: (model) => model.run(1_100),
} satisfies Record<string, (model: Model, host: string) => unknown>;
const anyEvents = fc.array(
  fc.tuple(fc.constantFrom(...(Object.keys(EVENTS) as (keyof typeof EVENTS)[])), fc.nat(), fc.boolean()),
);

test("after any events and lost orders, each listed key has one candidate, and the planner is idle", () =>
  fc.assert(
    fc.property(anyCounts, anyEvents, fc.boolean(), (counts, events, strict) => {
      const model = new Model(counts, 0, strict);
      for (const [event, choice, losesOrders] of events) {
        EVENTS[event](model, [...model.hosts.keys()][choice % model.hosts.size] ?? model.addHost());
        model.step(losesOrders);
      }
      model.addHost();
      for (const [id, state] of model.hosts) if (state === "impaired") model.hosts.set(id, "usable");
      const { visits } = model.run();
      expect([model.step(), model.visits]).toEqual([Number.POSITIVE_INFINITY, visits]);
      for (const [id, state] of model.hosts) if (state === "leaving") model.hosts.delete(id);
      for (const key of [...model.keys, ...model.candidates.keys()])
        expect(model.hostsOf(key)).toHaveLength(Number(model.keys.has(key)));
      expect(spread(model.counts)).toBeLessThanOrEqual(1);
    }),
  ));
