import { describe, expect, test } from "vitest";
import { type ClusterNode, defineNames, type Pid, type RollcallError } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const Rooms = defineNames<{ meta: number }>("room");
const META = 100;

/** One name that moves from `former` to `next`, while `node` runs an operation. */
interface Move {
  readonly sim: Simulation;
  readonly node: ClusterNode;
  readonly key: string;
  readonly name: string;
  readonly former: Pid;
  readonly next: Pid;
  readonly isTransfer: boolean;
  /** The messages that either holder has handled. */
  readonly handled: readonly unknown[];
  /** Resolves when all nodes know the result, with the move's error code if it failed. */
  readonly ended: () => Promise<string | undefined>;
}

const codeOf = (promise: Promise<unknown>) =>
  promise.then(
    () => undefined,
    (error: RollcallError) => error.code,
  );

async function expectMoved({ ended, name, next, sim }: Move, meta: unknown = META): Promise<void> {
  expect(await ended()).toBeUndefined();
  for (const node of sim.nodes) expect(node.names.whereis(name)).toMatchObject({ pid: next, meta });
}

const OPERATIONS: Record<string, (move: Move) => Promise<void>> = {
  async "whereis, list, count, waitFor and monitor"(move) {
    const { key, name, node } = move;
    const monitor = node.monitor({ name });
    expect(node.names.whereis(name)?.meta).toBe(META);
    expect(node.names.of(Rooms).whereis(key)?.meta).toBe(META);
    expect([...node.names.list({ prefix: name })]).toHaveLength(1);
    expect(node.names.count({ prefix: name })).toBe(1);
    expect((await node.names.waitFor(name, { timeoutMs: 1 })).meta).toBe(META);
    await expectMoved(move);
    expect(monitor.cancel()).toBe(true);
  },
  async watch({ name, next, node }) {
    for await (const event of node.names.watch(name)) {
      expect(node.names.whereis(name)).toBeDefined();
      if (event.kind === "unregistered") expect(event.reason).toEqual({ kind: "takenOver", by: next });
      if (event.kind === "state") expect(event.registrations).toHaveLength(1);
      if (event.kind === "state" && event.registrations[0]?.pid === next) return;
      if (event.kind === "registered" && event.registration.pid === next) return;
    }
  },
  async "send, call and multicall"({ handled, key, name, node }) {
    node.send({ name }, 1);
    await Promise.all([
      node.call({ name }, 2),
      node.names.of(Rooms).call(key, 3),
      node.multicall([{ name }], 4),
    ]);
    expect(handled).toEqual([1, 2, 3, 4]);
  },
  async update(move) {
    const add = () => move.node.names.of(Rooms).update(move.key, (meta) => meta + 1);
    await Promise.all([add(), add()]);
    // `reregister` replaces the metadata.
    await expectMoved(move, move.isTransfer ? META + 2 : expect.any(Number));
  },
  async unregister({ ended, isTransfer, name, node }) {
    expect(await node.names.unregister(name)).toBe(true);
    await ended();
    if (isTransfer) expect(node.names.whereis(name)).toBeUndefined();
  },
  async "unregister with the former pid"(move) {
    const isFreed = await move.node.names.unregister(move.name, { pid: move.former });
    if (isFreed && move.isTransfer) expect(await move.ended()).toBe("NO_SUCH_NAME");
    else await expectMoved(move);
  },
  async "unregister with the next pid"({ ended, name, next, node }) {
    const isFreed = await node.names.unregister(name, { pid: next });
    await ended();
    expect(node.names.whereis(name)?.pid).toBe(isFreed ? undefined : next);
  },
  async transfer({ ended, isTransfer, key, name, node }) {
    const code = await codeOf(node.names.of(Rooms).transfer(key, node.spawn()));
    expect(isTransfer ? [undefined] : [undefined, "NAME_TAKEN"]).toContain(code);
    expect(await ended()).toBeUndefined();
    expect(node.names.whereis(name)?.meta).toBe(META);
  },
  async "register, with and without wait"(move) {
    const { name, node } = move;
    const waiting = codeOf(node.names.register(name, node.spawn(), { wait: true, timeoutMs: 1_000 }));
    expect(await codeOf(node.names.register(name, node.spawn()))).toBe("NAME_TAKEN");
    expect(await waiting).toBe("TIMEOUT");
    await expectMoved(move);
  },
};

/** Nodes by index. The name starts on node 0. */
const MOVES = [
  { method: "transfer", by: 0, to: 1 },
  { method: "transfer", by: 2, to: 1 },
  { method: "transfer", by: 1, to: 0 },
  { method: "reregister", by: 1, to: 1 },
  { method: "reregister", by: 2, to: 0 },
] as const;

const MOVE_AT_MS = 6_000;
const AROUND_THE_MOVE_MS = [-200, -10, -3, 0, 3, 7, 12, 18, 25, 200];

/** Runs the operation for each kind of move, calling node and offset from the move's start, each with a name of its own. */
async function runTable(operation: (move: Move) => Promise<void>, offsetsMs: readonly number[]) {
  const failures: string[] = [];
  async function runCell(sim: Simulation, kind: (typeof MOVES)[number], node: ClusterNode, offsetMs: number) {
    const [from, by, to] = [0, kind.by, kind.to].map((index) => sim.nodes[index]) as [
      ClusterNode,
      ClusterNode,
      ClusterNode,
    ];
    const key = `${kind.method} by ${by.name} to ${to.name}, ${node.name} at ${offsetMs} ms`;
    const name = `room:${key}`;
    const handled: unknown[] = [];
    const handle = (message: unknown) => handled.push(message);
    const [former, next] = [from.spawn(handle).pid, to.spawn(handle).pid];
    await from.names.register(name, former, { meta: META });
    // Spread the cells out, so that their frames get different delays.
    await sim.sleep(sim.random() * 2_000);
    const isTransfer = kind.method === "transfer";
    const run = () =>
      isTransfer ? by.names.transfer(name, next) : by.names.reregister(name, next, { meta: META });
    const moved = codeOf(sim.sleep(MOVE_AT_MS).then(run));
    const ended = () => moved.finally(() => Promise.all([by.settled(), node.settled()]));
    await sim.sleep(MOVE_AT_MS + offsetMs);
    await operation({ sim, node, key, name, former, next, isTransfer, handled, ended }).catch((error) =>
      failures.push(`${key}: ${error}`),
    );
    await moved;
  }
  await simulate({
    seeds: 1,
    async workload(sim) {
      await Promise.all(
        MOVES.flatMap((kind) =>
          sim.nodes.flatMap((node) => offsetsMs.map((ms) => runCell(sim, kind, node, ms))),
        ),
      );
    },
  });
  expect(failures).toEqual([]);
}

describe("a name that moves is never free, and transfer keeps its metadata (guarantee N5)", () => {
  test.each(Object.entries(OPERATIONS))("%s", (_, operation) => runTable(operation, AROUND_THE_MOVE_MS));

  test("a waiting standby that is given the name resolves with that registration", () =>
    runTable(
      async (move) => {
        const waiting = move.node.names.register(move.name, move.next, { wait: true, meta: 0 });
        await expectMoved(move);
        expect(await Promise.race([waiting, move.sim.sleep(200)])).toMatchObject({ meta: META });
        await expectMoved(move);
      },
      // A waiter tries again every 5 s, so these attempts meet the move.
      AROUND_THE_MOVE_MS.map((ms) => ms - 5_010),
    ));
});

test.each(["register", "reregister"] as const)(
  "two waiting calls for one process each set their metadata, after a holder that used %s",
  async (method) => {
    await simulate({
      seeds: 1,
      async workload(sim) {
        const node = sim.nodes[0] as ClusterNode;
        const [holder, waiter] = [node.spawn(), node.spawn()];
        await node.names[method]("lock", holder);
        const calls = [1, 2].map((meta) => node.names.register("lock", waiter, { wait: true, meta }));
        await sim.sleep(100);
        await node.names.unregister("lock");
        expect(await Promise.all(calls)).toMatchObject([{ meta: 1 }, { meta: 2 }]);
        expect(node.names.whereis("lock")?.meta).toBe(2);
      },
    });
  },
);
