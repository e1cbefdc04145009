import { expect, test } from "vitest";
import { describeSchedule } from "../../../../src/addons/http/page/model/application-rows.js";
import { toPlainText } from "../../../../src/addons/http/page/text/format.js";
import { schedulesOf } from "../../../../src/api/schedule-overview.ts";
import { DEFAULT_LOCATION, OWNER } from "../../../../src/features/objects/stores/owner.ts";
import { type ClusterNode, memoryObjects, type ScheduleTick } from "../../../../src/index.ts";
import { PERIOD_MS, scenario, WHEN } from "./schedule-fixture.ts";

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
const aborted = ({ signal }: ScheduleTick) =>
  new Promise((resolve) => signal.addEventListener("abort", resolve));

test("each tick runs once, and every node knows the last and the next", () =>
  scenario(3, async (jobs, sim, first) => {
    const sinceMs = Date.now();
    jobs.openAll();
    const { dueAt, node } = await jobs.run(2);
    await sim.sleep(1_000);
    expect(jobs.ticks).toEqual([0, 1]);
    expect(Number(dueAt)).toBe((Math.floor(sinceMs / PERIOD_MS) + 2) * PERIOD_MS);
    for (const run of jobs.runs) expect(run.startedMs).toBeGreaterThanOrEqual(Number(run.dueAt));
    const joiner = await sim.start("late");
    jobs.open(joiner);
    const nextDueAtMs = Number(dueAt) + PERIOD_MS;
    for (const { lastRun, nextDueAt } of jobs.schedules.values())
      expect([lastRun?.dueAt, lastRun?.status, Number(nextDueAt)]).toEqual([dueAt, "done", nextDueAtMs]);
    const lastRun = { dueAtMs: Number(dueAt), status: "done" };
    expect(schedulesOf(first)).toMatchObject([{ name: "job", holder: node.id, lastRun, nextDueAtMs }]);
    expect(schedulesOf(first).map((view) => toPlainText(describeSchedule(view).summary))).toEqual([
      expect.stringMatching(/^runs on .+ · last ran .+ · next due .+ · standing by: /),
    ]);
    expect(jobs.warnings).toEqual([]);
    sim.kill(node);
    await sim.eventually(() => schedulesOf(joiner)[0]?.holder !== node.id);
    await sim.sleep(100);
    expect(schedulesOf(joiner)).toMatchObject([{ lastRun, nextDueAtMs }]);
  }));

test("ticks go on through a kill, a split and an outage of the bus", () =>
  scenario(3, async (jobs, sim) => {
    jobs.openAll();
    const { node } = await jobs.run(1);
    await sim.sleep(1_000);
    sim.kill(node);
    sim.partition([(await jobs.run(2)).node]);
    await jobs.run(3);
    sim.heal();
    for (const each of sim.nodes) sim.disconnect(each);
    await jobs.run(5);
    sim.heal();
    await jobs.run(6);
    expect(jobs.ticks).toEqual([0, 1, 2, 3, 4, 5]);
  }));

test("of the ticks in an outage of the lease servers, only the latest runs", () =>
  scenario(2, async (jobs, sim) => {
    jobs.openAll();
    await jobs.run(1);
    await sim.sleep(1_000);
    sim.partition(sim.nodes, sim.leases.servers);
    await sim.sleep(3 * PERIOD_MS);
    sim.heal();
    await jobs.run(3);
    expect(jobs.ticks).toEqual([0, 3, 4]);
  }));

test("a finished tick runs again after the store has gone back to a backup", () =>
  scenario(1, async (jobs, sim, node) => {
    const backup = memoryObjects();
    for (const [index, store] of [backup, sim.objects, backup].entries()) {
      const schedule = jobs.open(node, WHEN, store);
      await jobs.run(index + 1);
      await schedule.close();
    }
    expect(jobs.ticks).toEqual([0, 1, 1]);
  }));

test("a crashed run starts again, and then the latest missed tick runs", () =>
  scenario(2, async (jobs, sim) => {
    jobs.work = (_, index) => index === 0 && sleep(1e6);
    jobs.openAll();
    const crashed = await jobs.run(1);
    await sim.sleep(2 * PERIOD_MS);
    sim.kill(crashed.node);
    expect((await jobs.run(3)).token).toBeGreaterThan(crashed.token);
    expect(jobs.ticks).toEqual([0, 0, 2]);
    expect(jobs.warnings.join()).toContain('The callback run (schedule "job") is still running');
  }));

test("a run that outlasts its period is followed by the latest tick", () =>
  scenario(2, async (jobs) => {
    jobs.work = (_, index) => index === 0 && sleep(2.5 * PERIOD_MS);
    jobs.openAll();
    const [long, next] = [await jobs.run(1), await jobs.run(2)];
    expect(jobs.ticks).toEqual([0, 2]);
    expect(next.startedMs - long.startedMs).toBeGreaterThanOrEqual(2.5 * PERIOD_MS);
  }));

test("a run that throws is retried until the next tick", () =>
  scenario(1, async (jobs, sim) => {
    jobs.work = () => {
      if (jobs.ticks.at(-1) === 0) throw new Error("no mail server");
    };
    jobs.openAll();
    await jobs.run(1);
    await sim.sleep(1.9 * PERIOD_MS);
    expect(jobs.ticks.join("")).toMatch(/^0{5,9}1$/);
    expect(jobs.warnings[0]).toMatch(/A scheduled job has failed.*no mail server/);
  }));

test("a drain waits for the running job, and not for the next tick", () =>
  scenario(3, async (jobs, sim) => {
    jobs.work = (_, index) => index === 0 && sleep(15_000);
    jobs.openAll();
    const { node, signal, startedMs } = await jobs.run(1);
    await node.drain({ acceptMs: 0 });
    expect(Date.now() - startedMs).toBeGreaterThanOrEqual(15_000);
    expect(signal.aborted).toBe(false);
    const next = await jobs.run(2);
    await next.node.drain();
    expect(Date.now() - next.startedMs).toBeLessThan(3_000);
    await sim.sleep(PERIOD_MS);
    expect(jobs.ticks).toEqual([0, 1, 2]);
  }));

test("a drain's deadline aborts the run, which starts again after it has stopped", () =>
  scenario(2, async (jobs) => {
    let stoppedMs = Number.POSITIVE_INFINITY;
    jobs.work = async (tick, index) => {
      if (index > 0) return;
      await aborted(tick);
      await sleep(200);
      stoppedMs = Date.now();
    };
    jobs.openAll();
    await (await jobs.run(1)).node.drain({ deadlineMs: 5_000 });
    expect((await jobs.run(2)).startedMs).toBeGreaterThanOrEqual(stoppedMs);
    expect(jobs.ticks).toEqual([0, 0]);
  }));

test("a lost lease aborts the run, and its node starts no other beside it", () =>
  scenario(1, async (jobs, sim, node) => {
    jobs.work = (_, index) => index === 0 && sleep(2.5 * PERIOD_MS);
    jobs.openAll();
    const { signal, startedMs } = await jobs.run(1);
    sim.partition([node], sim.leases.servers);
    await sim.eventually(() => signal.aborted);
    expect(signal.reason).toMatchObject({ code: "LEASE_LOST" });
    sim.heal();
    void jobs.schedules.get(node)?.close();
    jobs.open(node);
    expect((await jobs.run(2)).startedMs - startedMs).toBeGreaterThanOrEqual(2.5 * PERIOD_MS);
    await jobs.run(3);
    expect(jobs.ticks).toEqual([0, 0, 2]);
  }));

test.each([1, 2])("a finished run whose save fails is not repeated on %i nodes", (nodes) =>
  scenario(nodes, async (jobs, sim) => {
    jobs.work = (_, index) => index === 0 && sim.objects.refuse();
    jobs.openAll();
    const { node } = await jobs.run(1);
    await sim.sleep(1_000);
    if (nodes > 1) sim.kill(node);
    await sim.sleep(2 * PERIOD_MS);
    sim.objects.heal();
    await jobs.run(3);
    expect(jobs.ticks).toEqual([0, 2, 3]);
  }),
);

test.each(["stall", "refuse", "loseAnswers"] as const)(
  "after the store's fault %s, the latest tick runs",
  (fault) =>
    scenario(2, async (jobs, sim) => {
      jobs.openAll();
      await jobs.run(1);
      await sim.sleep(1_000);
      sim.objects[fault]();
      await sim.sleep(3 * PERIOD_MS);
      sim.objects.heal();
      await jobs.run(3);
      expect(jobs.ticks).toEqual([0, 3, 4]);
    }),
);

test("a tick is not lost if the store is down at the first start", () =>
  scenario(1, async (jobs, sim) => {
    sim.objects.refuse();
    jobs.openAll();
    await sim.sleep(PERIOD_MS + 1_000 - (Date.now() % PERIOD_MS));
    const healedMs = Date.now();
    sim.objects.heal();
    expect(Number((await jobs.run(1)).dueAt)).toBeLessThan(healedMs);
    expect(jobs.warnings[0]).toMatch(/A schedule cannot run on this node.*refuses/);
  }));

test("a node that cannot reach the store leaves the ticks to another", () =>
  scenario(2, async (jobs, sim, first) => {
    const down = () => Promise.reject(new Error("down"));
    jobs.open(first, WHEN, { claim: down, save: down, due: down });
    await sim.sleep(1_000);
    jobs.open(sim.nodes[1] as ClusterNode);
    expect((await jobs.run(1)).node).not.toBe(first);
  }));

test("jumps of the wall clock repeat no tick", () =>
  scenario(1, async (jobs, sim, node) => {
    jobs.openAll();
    await jobs.run(1);
    sim.skew(node, -2 * PERIOD_MS);
    await sim.sleep(2.5 * PERIOD_MS);
    expect(jobs.ticks).toEqual([0]);
    await jobs.run(2);
    sim.skew(node, 100 * PERIOD_MS);
    await sim.sleep(11_000);
    expect(jobs.ticks).toEqual([0, 1, 101]);
  }));

test("a changed when applies, although the former one had a distant tick", () =>
  scenario(1, async (jobs, sim, node) => {
    const yearly = jobs.open(node, { everyMs: 365 * 86_400_000 });
    await sim.sleep(2 * PERIOD_MS + 1_000);
    const changedMs = Date.now();
    const { dueAt } = await new Promise<ScheduleTick>((run) =>
      node.schedule("job", WHEN, run, { store: sim.objects, replace: true }),
    );
    expect(Number(dueAt)).toBe((Math.floor(changedMs / PERIOD_MS) + 1) * PERIOD_MS);
    expect(yearly.nextDueAt).toBeUndefined();
  }));

test.each<[string, (after: Date) => Date]>([
  ["throws", () => JSON.parse("")],
  ["returns an invalid date", () => new Date(Number.NaN)],
  ["returns no later time", (after) => after],
])("a nextRun that %s for one tick is logged, and the schedule goes on", (_, fail) =>
  scenario(1, async (jobs) => {
    const nextRun = (after: Date): Date =>
      Number(after) === Number(jobs.runs[0]?.dueAt)
        ? fail(after)
        : new Date((Math.floor(Number(after) / PERIOD_MS) + 1) * PERIOD_MS);
    jobs.openAll({ nextRun });
    await jobs.run(2);
    expect(jobs.ticks).toEqual([0, 1]);
    expect(jobs.warnings).toEqual([expect.stringContaining("The nextRun of a schedule has failed")]);
  }),
);

test("a schedule that is removed and brought back runs its latest missed tick", () =>
  scenario(1, async (jobs, sim, node) => {
    const schedule = jobs.open(node);
    await jobs.run(1);
    await schedule.close();
    await sim.sleep(3 * PERIOD_MS);
    jobs.open(node);
    await sim.sleep(PERIOD_MS / 4);
    expect(jobs.ticks).toEqual([0, 3]);
  }));

test("a schedule ends when nextRun returns null", () =>
  scenario(1, async (jobs, sim, node) => {
    const once = new Date(Date.now() + 5_000);
    await using schedule = jobs.open(node, { nextRun: (after) => (after < once ? once : null) });
    expect(schedule.nextDueAt).toEqual(once);
    await sim.sleep(2 * PERIOD_MS);
    expect([jobs.ticks, schedule.nextDueAt, jobs.warnings]).toEqual([[0], undefined, []]);
  }));

test("the default location of another cluster is refused", () =>
  scenario(1, async (jobs, sim) => {
    const store = Object.assign(memoryObjects(), { [DEFAULT_LOCATION]: 'table: "objects"' });
    const claimed = await store.claim(OWNER, undefined);
    if (claimed !== "superseded")
      await store.save(OWNER, claimed.turn, 1, { version: 1, state: Buffer.from("staging") });
    jobs.openAll(WHEN, store);
    await sim.sleep(2 * PERIOD_MS);
    expect(jobs.runs).toEqual([]);
    expect(jobs.warnings[0]).toContain('belongs to the cluster "staging"');
  }));

test("invalid arguments throw at once", () =>
  scenario(1, async (jobs, sim, node) => {
    const options = { store: sim.objects };
    const refused = (...given: unknown[]) => expect(() => Reflect.apply(node.schedule, node, given));
    const run = (): void => {};
    refused("", WHEN, run, options).toThrow("name");
    refused("x".repeat(481), WHEN, run, options).toThrow("480 bytes");
    refused("job", "0 2 * * *", run, options).toThrow("new Cron(");
    for (const everyMs of [0, -1, 1.5, "5", Number.NaN, Number.POSITIVE_INFINITY])
      refused("job", { everyMs }, run, options).toThrow("when.everyMs");
    refused("job", { nextRun: () => 5 }, run, options).toThrow("a valid Date, or null");
    refused("job", WHEN, undefined, options).toThrow("run");
    refused("job", WHEN, run).toThrow("postgresObjects");
    refused("job", WHEN, run, { ...options, stroe: 1 }).toThrow("Unknown option");
    jobs.open(node);
    refused("job", WHEN, run, options).toThrow("replace: true");
    node.schedule("x".repeat(480), WHEN, run, options);
    await sim.sleep(1_000);
    expect(jobs.warnings).toEqual([]);
  }));
