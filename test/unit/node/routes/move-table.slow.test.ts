import { expect, test } from "vitest";
import { type ClusterNode, defineName, type Pid, RollcallError } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";
import { type Kind, type Message, MovingName, STOP_MS } from "./moving-name.ts";

// Checks kind of name × change of holder × operation × calling node × cache × phase. Each kind and change is one simulation.
// In it, many names move at once, so that one operation does not refresh the cache for another.

type Phase = "before" | "during" | "after";
type Change = (typeof CHANGES)[Kind][number];
/** Read at the end of the simulation: which holder an operation has reached ("old", "new" or "none"), or what was wrong. */
type Result = () => string;
type Operation = (node: ClusterNode, name: MovingName) => Promise<Result[]>;

const CHANGES = {
  name: ["release", "exit", "drain", "stop", "kill", "clash"],
  "strict name": ["release", "exit", "drain", "stop", "kill", "lost lease"],
  singleton: ["leave", "replace", "drain", "stop", "kill", "clash"],
  "strict singleton": ["leave", "replace", "drain", "stop", "kill", "lost lease"],
} as const;

/** The phases in which a name is used. Without "before", the caller's cache is cold. */
const SCHEDULES: readonly (readonly Phase[])[] = [
  ["before", "during"],
  ["before", "after"],
  ["during"],
  ["after"],
];
/** The pauses between the operations of "during": the change is on its way to the peers, the job stops, the name is free. */
const PAUSES_MS = [5, STOP_MS / 2, STOP_MS / 2, 10];

function sent(
  node: ClusterNode,
  name: MovingName,
  send = (message: Message): void => node.send(name.address, message),
): Result {
  const message = name.newMessage(node);
  send(message);
  return () => name.handlerOf(message) ?? "none";
}

async function called(
  node: ClusterNode,
  name: MovingName,
  call = (message: Message): Promise<unknown> => node.call(name.address, message),
): Promise<Result> {
  const message = name.newMessage(node);
  try {
    const answer = await call(message);
    return () => (answer === name.handlerOf(message) ? String(answer) : `the wrong answer ${answer}`);
  } catch (error) {
    if (!(error instanceof RollcallError)) throw error;
    const isNotBegun = "outcome" in error && error.outcome === "none";
    return () => (isNotBegun && name.handlerOf(message) ? "outcome none, though it ran" : "none");
  }
}

const MESSAGES: Record<string, Operation> = {
  send: async (node, name) => [sent(node, name)],
  call: async (node, name) => [await called(node, name)],
  "send then call": async (node, name) => [sent(node, name), await called(node, name)],
  multicall: async (node, name) => [
    await called(node, name, async (message) => {
      const { failures, replies } = await node.multicall([name.address], message);
      if (replies[0] === undefined) throw failures[0]?.error;
      return replies[0].value;
    }),
  ],
  async flushed(node, name) {
    const result = sent(node, name);
    await node.flushed().catch(() => {});
    return [result];
  },
  async "typed handle"(node, name) {
    const definition = defineName<{ message: Message; answer: string }>(name.name);
    const handle = name.isStrict ? node.strictNames.of(definition) : node.names.of(definition);
    return [
      sent(node, name, (each) => handle.send(each)),
      await called(node, name, (each) => handle.call(each)),
    ];
  },
};

const QUERIES: Record<string, Operation> = {
  async holder(node, name) {
    const pid = name.jobs.get(node)?.holder;
    return name.jobs.has(node) ? [() => name.holderOf(pid)] : [];
  },
  async runsHere(node, name) {
    const running = [...name.jobs.values()].filter((job) => job.runsHere);
    if (name.isStrict && running.length > 1) return [() => "true on two nodes"];
    const job = name.jobs.get(node);
    const pid = job?.holder;
    if (running.length === 0 && job !== undefined) return [() => "none"];
    return job?.runsHere ? [() => name.holderOf(pid)] : [];
  },
  async monitor(node, name) {
    let pid: Pid | "pending" | undefined = "pending";
    void node.monitor(name.address).down.then((down) => {
      pid = down.pid;
    });
    // Only the new holder is alive at the end.
    return [() => (pid === "pending" ? "new" : pid === name.pids.new ? "a false down" : name.holderOf(pid))];
  },
  async lookup(node, name) {
    const found = name.isStrict
      ? await node.strictNames.lookup(name.name).catch(() => undefined)
      : node.names.whereis(name.name);
    return [() => name.holderOf(found?.pid)];
  },
  async ready(node, name) {
    if (!name.jobs.has(node)) return [];
    await name.jobs.get(node)?.ready();
    return [await called(node, name)];
  },
};

interface Row {
  readonly name: MovingName;
  readonly phases: readonly Phase[];
  readonly operations: Record<string, Operation>;
}

class Table {
  readonly cells: { label: string; allowed: readonly string[]; result: Result }[] = [];
  readonly rows: readonly Row[];
  readonly #sim: Simulation;
  readonly #change: Change;
  readonly #nodes: readonly [old: ClusterNode, next: ClusterNode, third: ClusterNode];
  readonly #isLossless: boolean;
  readonly #endsNode: boolean;

  constructor(sim: Simulation, kind: Kind, change: Change) {
    this.#sim = sim;
    this.#change = change;
    this.#nodes = [...sim.nodes] as [ClusterNode, ClusterNode, ClusterNode];
    this.#isLossless = kind.endsWith("singleton") && ["leave", "replace", "drain"].includes(change);
    this.#endsNode = ["drain", "stop", "kill"].includes(change);
    const sets = [...Object.entries(MESSAGES).map(([label, each]) => ({ [label]: each })), QUERIES];
    this.rows = sets.flatMap((operations, index) =>
      SCHEDULES.map((phases) => ({
        operations,
        phases,
        name: new MovingName(sim, kind, `${index} ${phases}`),
      })),
    );
  }

  async run(): Promise<void> {
    const sim = this.#sim;
    const [old, next, third] = this.#nodes;
    if (this.#change === "clash") {
      // The earlier registration wins the clash, so the new holder registers first.
      sim.partition([next], [old, third]);
      await sim.eventually(() => next.nodes().length + old.nodes().length + third.nodes().length === 5);
      await this.#forRows(({ name }) => name.acquire(next, "new"));
      await sim.sleep(100);
    }
    await this.#forRows(({ name }) => name.acquire(old, "old"));
    const hasStandby = this.#change !== "clash" && this.#change !== "replace";
    const moves = hasStandby ? this.#forRows((row) => this.#takeOver(row, next)) : undefined;
    await sim.sleep(300);
    await this.#forRows((row) => this.#operateAll(row, "before"));
    await sim.sleep(100);

    const work = [moves, this.#changeHolder()];
    for (const pauseMs of PAUSES_MS) {
      work.push(this.#forRows((row) => this.#operateAll(row, "during")));
      await sim.sleep(pauseMs);
    }
    await Promise.all(work);
    await sim.sleep(500);
    if (this.#change === "release") for (const { name } of this.rows) name.processes.old?.exit();
    await sim.sleep(100);
  }

  async #changeHolder(): Promise<unknown> {
    const [old] = this.#nodes;
    switch (this.#change) {
      case "release":
        return this.#forRows(({ name }) => name.leases.old?.release() ?? old.names.unregister(name.name));
      case "exit":
        return this.#forRows(({ name }) => name.processes.old?.exit());
      case "leave":
        return this.#forRows(({ name }) => name.jobs.get(old)?.leave());
      case "replace":
        return this.#forRows((row) => this.#takeOver(row, old));
      case "drain":
        return old.drain();
      case "stop":
        return old.stop();
      case "kill":
        for (const { name } of this.rows) name.jobs.delete(old);
        return this.#sim.kill(old);
      case "lost lease":
        for (const server of this.#sim.leases.servers) this.#sim.leases.cut(server, old.id);
        return undefined;
      case "clash":
        this.#sim.heal();
        await this.#sim.eventually(() => this.#nodes.every((node) => node.nodes().length === 3));
        await this.#sim.eventually(() => this.rows.every(({ name }) => !name.jobs.get(old)?.runsHere));
        return this.#forRows((row) => this.#operateAll(row, "after"));
    }
  }

  async #takeOver(row: Row, node: ClusterNode): Promise<void> {
    await row.name.acquire(node, "new");
    await this.#operateAll(row, "after");
  }

  #callersIn(phase: Phase): readonly ClusterNode[] {
    const [old, next, third] = this.#nodes;
    if (phase === "before") return this.#change === "clash" ? [old, third] : this.#nodes;
    const isOldCutOff = this.#endsNode || (this.#change === "lost lease" && phase === "after");
    return isOldCutOff ? [next, third] : this.#nodes;
  }

  #operateAll(row: Row, phase: Phase): Promise<unknown> {
    const callers = row.phases.includes(phase) ? this.#callersIn(phase) : [];
    const labels = Object.keys(row.operations);
    return Promise.all(
      callers.flatMap((node) => labels.map((label) => this.#operate(row, phase, node, label))),
    );
  }

  async #operate({ name, operations, phases }: Row, phase: Phase, node: ClusterNode, label: string) {
    // A monitor stays pending if its own node stops.
    if (label === "monitor" && this.#endsNode && node === this.#nodes[0]) return;
    const mustArrive = this.#isLossless && (label in MESSAGES || label === "ready");
    // These read the node's own tables, which the change has to reach first (A2).
    if (phase === "after" && !name.isStrict && !mustArrive)
      await this.#sim.eventually(() => node.names.whereis(name.name)?.pid === name.pids.new, {
        withinMs: 500,
      });
    else if (phase === "after" && label === "holder") await this.#sim.sleep(50);
    const during = mustArrive ? ["old", "new"] : ["old", "new", "none"];
    const allowed = { before: ["old"], during, after: ["new"] }[phase];
    const caller = ["old", "next", "third"][this.#nodes.indexOf(node)];
    const cache = phases[0] === phase ? "cold" : "warm";
    for (const result of (await operations[label]?.(node, name)) ?? [])
      this.cells.push({ label: `${label} on the ${caller} node, ${cache}, ${phase}`, allowed, result });
  }

  #forRows(use: (row: Row) => unknown): Promise<unknown> {
    return Promise.all(this.rows.map(use));
  }
}

function expectOnceAndInOrder({ name, received }: MovingName): void {
  const all = [...received.old, ...received.new];
  expect(new Set(all.map(({ id }) => id)).size, name).toBe(all.length);
  for (const messages of [received.old, received.new]) {
    const overtaken = messages.filter(({ id, sender }, index) =>
      messages.slice(0, index).some((earlier) => earlier.sender === sender && earlier.id > id),
    );
    expect(overtaken, name).toEqual([]);
  }
}

const CASES = Object.entries(CHANGES).flatMap(([kind, changes]) =>
  changes.map((change) => [kind as Kind, change] as const),
);

test.each(CASES)("N1, N2, N3, N6: operations follow a %s (%s)", async (kind, change) => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const table = new Table(sim, kind, change);
      await table.run();
      const wrong = table.cells.filter(({ allowed, result }) => !allowed.includes(result()));
      if (wrong.length > 0) expect.fail(wrong.map(({ label, result }) => `${label}: ${result()}`).join("\n"));
      expect(table.cells.length).toBeGreaterThan(200);
      for (const { name } of table.rows) expectOnceAndInOrder(name);
    },
  });
});
