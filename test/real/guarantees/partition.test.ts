import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import type { NameEvent, Pid } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import type { ResolverName } from "../../support/worker/resolvers.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import {
  agree,
  FAST_FAILURE_DETECTION,
  holderOf,
  pidsIn,
  WorkerCluster,
} from "../../support/worker/worker-cluster.ts";

/** The resolver of each scope, which is the same on every node. */
const SCOPES = {
  default: "keepOldest",
  newest: "keepNewest",
  told: "randomNotify",
  freed: "notifyAll",
  most: "mostMeta",
  merged: "mergeMeta",
  throws: "throws",
  junk: "junk",
  never: "never",
} as const satisfies Record<string, ResolverName>;
type ScopeName = keyof typeof SCOPES;
const SCOPE_NAMES = Object.keys(SCOPES) as readonly ScopeName[];

/** Only the resolver that never returns may exceed this, even on a busy machine. */
const RESOLVER_MS = 3_000;
/** The number of additional conflicting names in the default scope. */
const MANY = 20;

let cluster: WorkerCluster<3>;
let a: Worker;
let b: Worker;
let c: Worker;

beforeAll(async () => {
  const node = {
    failureDetection: FAST_FAILURE_DETECTION,
    limits: { resolverMs: RESOLVER_MS },
    resolve: "keepOldest",
  } as const;
  cluster = await WorkerCluster.startSplittable(3, { node });
  [a, b, c] = cluster.workers;
});
afterEach(() => cluster.checkBugs());
afterAll(() => cluster[Symbol.asyncDispose]());

describe("a partition that isolates one of three nodes, and then heals", () => {
  /** For each scope, the processes that registered the name "n" on the two sides, in order of registration. */
  const pids = new Map<ScopeName, { readonly first: Pid; readonly second: Pid }>();
  const before: { kept?: Pid; ofA?: Readonly<Record<string, Pid>>; ofC?: Readonly<Record<string, Pid>> } = {};
  let left: Pid;
  let right: Pid;
  /** The expected final members of the group "union". */
  let members: readonly Pid[];

  const contenders = (scope: ScopeName): { readonly first: Pid; readonly second: Pid } => {
    const found = pids.get(scope);
    if (found === undefined) throw new Error(`nobody registered in scope ${scope}`);
    return found;
  };

  beforeAll(async () => {
    for (const worker of [a, b, c]) {
      for (const scope of SCOPE_NAMES) {
        if (scope !== "default") await worker.node.openScope(scope, SCOPES[scope]);
        await worker.in(scope).watchNames("n");
      }
    }
    before.kept = await b.node.spawn();
    await b.node.register("kept", before.kept);
    await b.node.settled();
    const [stays, ends] = [await a.node.spawn(), await b.node.spawn()];
    const [leaves, joins] = [await c.node.spawn(), await c.node.spawn()];
    await a.node.join("union", stays);
    await b.node.join("union", ends);
    await c.node.join("union", [leaves, leaves]);
    await Promise.all([a, b, c].map((worker) => worker.node.settled()));
    cluster.split([a, b], [c]);
    await Promise.all([cluster.sees([a, b], [a, b]), cluster.sees([c], [c])]);
    for (const scope of SCOPE_NAMES) {
      const [first, second] = [await a.node.spawn(), await c.node.spawn()];
      await a.in(scope).register("n", first, { meta: 1 });
      await laterMillisecond();
      await c.in(scope).register("n", second, { meta: 2 });
      pids.set(scope, { first, second });
    }
    [left, right] = [await b.node.spawn(), await c.node.spawn()];
    await b.node.registerMany("many-", MANY, left);
    await c.node.registerMany("many-", MANY, right);
    await b.node.register("left", left);
    await c.node.register("right", await c.node.spawn());
    await agree([a], (worker) => holderOf(worker, "left"), left);
    const late = await b.node.spawn();
    await b.node.join("union", late);
    await b.node.exit(ends);
    await c.node.leave("union", [leaves, leaves]);
    await c.node.join("union", joins);
    members = [stays, late, joins].sort();
    [before.ofA, before.ofC] = [await a.node.names(), await c.node.names()];
    cluster.heal();
    await cluster.allUp();
    for (const scope of SCOPE_NAMES) await allSettled(scope, contenders(scope).first);
  });

  test("both sides of a partition can still register names (guarantee A3)", () => {
    const { first, second } = contenders("default");
    expect(before.ofA).toMatchObject({ n: first, left, kept: before.kept });
    expect(before.ofC).toMatchObject({ n: second });
    expect(before.ofC).not.toHaveProperty("left");
    expect(before.ofC).not.toHaveProperty("kept");
  });

  test("after a partition heals, all nodes agree and have every non-conflicting name (guarantee A3)", async () => {
    for (const scope of SCOPE_NAMES) {
      await agree([a, b, c], async (worker) => await worker.in(scope).names(), await b.in(scope).names());
    }
    expect(await c.node.names()).toMatchObject({ left, kept: before.kept, right: expect.any(String) });
    expect(await c.node.count()).toBe(MANY + 4);
  });

  test("the conflict resolver runs once per duplicate name, and receives the holders oldest first (guarantee A3)", () => {
    const runs = [a, b, c].flatMap((worker) => worker.seen("resolving"));
    for (const scope of SCOPE_NAMES) {
      const { first, second } = contenders(scope);
      const own = runs.filter(({ clash }) => clash.scope === scope && clash.name === "n");
      expect([scope, own.length]).toStrictEqual([scope, 1]);
      expect(own[0]?.clash.contenders).toMatchObject([
        { pid: first, meta: 1, node: cluster.id(a) },
        { pid: second, meta: 2, node: cluster.id(c) },
      ]);
    }
    for (let index = 0; index < MANY; index += 1) {
      expect(runs.filter(({ clash }) => clash.name === `many-${index}`).length).toBe(1);
    }
  });

  test("after a partition heals, all nodes have the joins and leaves of both sides (guarantee G1)", async () => {
    expect(members.length).toBe(3);
    await agree([a, b, c], (worker) => pidsIn(worker, "union"), members);
  });

  test("a name registered to the same process on both sides of a partition causes no conflict (guarantee A3)", async () => {
    const runs = [a, b, c].flatMap((worker) => worker.seen("resolving"));
    expect(runs.filter(({ clash }) => clash.name === "kept")).toStrictEqual([]);
    expect(before.kept).toBeDefined();
    await agree([a, b, c], (worker) => holderOf(worker, "kept"), before.kept);
  });

  test("the losers of a name conflict exit with a reason that identifies the winner (guarantee A3)", async () => {
    for (const scope of ["default", "newest", "most"] as const) {
      const { first, second } = contenders(scope);
      const [winner, loser] = scope === "default" ? [first, second] : [second, first];
      const [winnersNode, losersNode] = scope === "default" ? [a, c] : [c, a];
      const { reason } = await losersNode.saw("exited", ({ pid }) => pid === loser);
      expect(reason).toStrictEqual({ kind: "nameClash", name: "n", winner });
      expect(await winnersNode.node.isAlive(winner)).toBe(true);
      await agree([a, b, c], (worker) => holderOf(worker, "n", scope), winner);
    }
    // A process that lost many names exits only once.
    expect(c.seen("exited", ({ pid }) => pid === right).length).toBe(1);
    expect([a, b, c].flatMap((worker) => worker.seen("notice", ({ pid }) => pid === right))).toStrictEqual(
      [],
    );
  });

  test("processes that lose a name conflict can be notified of the winner instead of being terminated (guarantee A3)", async () => {
    for (const scope of ["told", "merged"] as const) {
      const { first, second } = contenders(scope);
      const winner = await holderOf(b, "n", scope);
      const [loser, losersNode] = winner === first ? [second, c] : [first, a];
      const { notice } = await losersNode.saw("notice", ({ pid }) => pid === loser);
      expect(notice).toStrictEqual({ kind: "nameClash", name: "n", scope, winner });
      expect(await losersNode.node.isAlive(loser)).toBe(true);
      expect(await losersNode.in(scope).namesOf(loser)).toStrictEqual([]);
      expect([a, c].flatMap((worker) => worker.seen("notice", ({ pid }) => pid === winner))).toStrictEqual(
        [],
      );
    }
  });

  test("a disputed name is freed if the conflict resolver picks no winner (guarantee A3)", async () => {
    const { first, second } = contenders("freed");
    await agree([a, b, c], (worker) => holderOf(worker, "n", "freed"), undefined);
    for (const [worker, own] of [
      [a, first],
      [c, second],
    ] as const) {
      const { notice } = await worker.saw("notice", ({ pid }) => pid === own);
      expect(notice).toMatchObject({ kind: "nameClash", name: "n", scope: "freed" });
      expect(notice).not.toHaveProperty("winner");
      expect(await worker.node.isAlive(own)).toBe(true);
    }
    await b.in("freed").register("n", await b.node.spawn());
  });

  test("metadata returned by a conflict resolver becomes the winner's metadata on all nodes (guarantee A3)", async () => {
    const { second } = contenders("merged");
    await agree(
      [a, b, c],
      async (worker) => {
        const { pid, meta } = (await worker.in("merged").whereis("n")) ?? {};
        return { pid, meta };
      },
      { pid: second, meta: 3 },
    );
  });

  test.each([
    ["throws", "throws"],
    ["returns an invalid result", "junk"],
    ["never returns", "never"],
  ] as const)(
    "if a clash resolver %s, the default winner is used and the error is logged (guarantee A3)",
    async (_label, scope) => {
      const { first, second } = contenders(scope);
      await agree([a, b, c], (worker) => holderOf(worker, "n", scope), first);
      const { reason } = await c.saw("exited", ({ pid }) => pid === second);
      expect(reason).toMatchObject({ kind: "nameClash", winner: first });
      const { resolverErrors, cluster: counters } = await a.node.stats();
      expect(resolverErrors).toBeGreaterThanOrEqual(scope === "never" ? 0 : 2);
      expect(counters["tables.resolverTimeouts"]).toBe(1);
      if (scope !== "never")
        expect(a.seen("log", ({ text }) => text.includes("resolver"))).not.toStrictEqual([]);
    },
  );
});

describe("a partition into three single nodes", () => {
  test("all nodes agree on a disputed name's holder after a three-way partition heals (guarantee A3)", async () => {
    cluster.forget();
    const held = await splitInThree("three", undefined);
    cluster.heal();
    await cluster.allUp();
    await eventually(async () => (await aliveOf(held)).length === 1);
    const [winner] = await aliveOf(held);
    expect(winner).toBe(held.get(a));
    await agree([a, b, c], (worker) => holderOf(worker, "three"), winner);
    const runs = [a, b, c].flatMap((worker) =>
      worker.seen("resolving", ({ clash }) => clash.name === "three"),
    );
    const losers = runs.reduce((sum, { clash }) => sum + clash.contenders.length - 1, 0);
    expect(losers, "each loser lost in one clash").toBe(2);
  });

  test("if the node running a conflict resolver dies, the other nodes resolve the conflict (guarantee A3)", async () => {
    cluster.forget();
    const held = await splitInThree("orphaned", "never");
    cluster.heal();
    // The oldest contender's node decides, with a resolver that will not answer for a second.
    await a.saw("resolving", ({ clash }) => clash.name === "orphaned");
    await cluster.kill(a);
    await cluster.allUp();
    held.delete(a);
    await eventually(async () => (await aliveOf(held)).length === 1);
    const [winner] = await aliveOf(held);
    await agree([b, c], (worker) => holderOf(worker, "orphaned"), winner);
  });

  /** Registers a name on each of three sides, on the first node first. */
  async function splitInThree(name: string, resolve: ResolverName | undefined): Promise<Map<Worker, Pid>> {
    cluster.split([a], [b], [c]);
    await Promise.all([a, b, c].map((worker) => cluster.sees([worker], [worker])));
    const held = new Map<Worker, Pid>();
    for (const worker of [a, b, c]) {
      const pid = await worker.node.spawn();
      await worker.node.register(name, pid, resolve === undefined ? {} : { resolve });
      held.set(worker, pid);
      await laterMillisecond();
    }
    return held;
  }

  async function aliveOf(held: ReadonlyMap<Worker, Pid>): Promise<readonly Pid[]> {
    const alive = await Promise.all(
      [...held].map(async ([worker, pid]) => ((await worker.node.isAlive(pid)) ? [pid] : [])),
    );
    return alive.flat();
  }
});

/** Registrations on different sides of a partition are ordered by wall clock, which has millisecond resolution. */
function laterMillisecond(): Promise<void> {
  const nowMs = Date.now();
  return eventually(() => Date.now() > nowMs + 1);
}

/** Waits until the scope's conflict is resolved, and all nodes see the same holder or none. */
async function allSettled(scope: ScopeName, first: Pid): Promise<void> {
  const isVerdict = (event: NameEvent): boolean =>
    event.kind === "clash" && event.contenders.some(({ pid }) => pid === first);
  let holders: readonly (Pid | undefined)[] = [];
  await eventually(
    async () => {
      if (![a, b, c].some((worker) => worker.seen("name", ({ event }) => isVerdict(event)).length > 0))
        return false;
      holders = await Promise.all([a, b, c].map((worker) => holderOf(worker, "n", scope)));
      return holders.every((pid) => pid === holders[0] && (pid === undefined) === (scope === "freed"));
    },
    { what: () => `${scope}: ${holders.join(", ")}` },
  );
}
