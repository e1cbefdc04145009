import { expect, test } from "vitest";
import { defineError, defineService, type ServiceContext, type ServiceType } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

type Step = (context: ServiceContext) => unknown;

/** Three instances of a read, which is repeated after 1 s, and a service that it can call. */
async function open() {
  const cluster = new ServiceCluster("chains");
  const runs: Step[] = [];
  const Front = await cluster.open("abc", () =>
    defineService("front", { reads: { get: (context) => runs.shift()?.(context) } }),
  );
  const Back = defineService("back", {
    calls: { wait: (_, ms: number) => cluster.sleep(ms).then(() => "done") },
    streams: { idle: ({ signal }) => cluster.sleep(60_000, signal).then(() => []) },
  });
  await cluster.add("back", Back);
  return { Back, cluster, Front, runs };
}

const resultOf = (call: Promise<unknown>) => call.catch((error) => error.name);

test.each(["remote", "local"])(
  "a %s run that loses to its repeat may make calls until its deadline",
  async (where) => {
    const { Back, cluster, Front, runs } = await open();
    const results: unknown[] = [];
    const loser: Step = async ({ remainingMs, service, signal }) => {
      const back = service(Back);
      const nested = [back.wait(2_000), collect(back.idle()), service(Back, { signal }).wait(2_000)];
      results.push(...(await Promise.all(nested.map(resultOf))), signal.aborted, await back.wait(1));
      await cluster.sleep(remainingMs() + 1);
      results.push(await resultOf(back.wait(1)));
      signal.throwIfAborted();
    };
    const nodes = [..."abc"].map((name) => cluster.server(name).node);
    const methodOf = (node: (typeof nodes)[number]) => node.stats().services["front"]?.methods["get"];
    await cluster.until(cluster.caller.service(Front, { key: "ann" }).get());
    const owner = nodes.find((node) => methodOf(node)?.calls === 1) ?? expect.unreachable();
    runs.push(loser, () => "repeat");
    const caller = where === "local" ? owner : cluster.caller;
    expect(await cluster.until(caller.service(Front, { key: "ann" }).get())).toBe("repeat");
    await cluster.run(6_000);
    expect(results).toEqual(["done", "AbortError", "AbortError", true, "done", "AbortError"]);
    expect([methodOf(owner)?.failures, cluster.leftovers()]).toEqual([{}, 0]);
  },
);

test.each(["aborts", "times out"])("nested calls of both runs abort when the caller %s", async (how) => {
  const { Back, cluster, Front, runs } = await open();
  const results: unknown[] = [];
  const run: Step = async ({ service }) =>
    results.push(
      await service(Back, { timeoutMs: 9_000 })
        .wait(3_000)
        .catch(() => "aborted"),
    );
  runs.push(run, run);
  const aborter = new AbortController();
  if (how === "aborts") cluster.clock.after(1_200, () => aborter.abort());
  await cluster.failure(cluster.caller.service(Front, { signal: aborter.signal, timeoutMs: 1_500 }).get());
  await cluster.run(5_000);
  expect(results).toEqual(["aborted", "aborted"]);
});

test.each<[string, Error, number, number, string, number]>([
  ["yields to the answer of the earlier run", new Error("full"), 2_000, 5_000, "first", 2],
  ["waits for half the remaining time", new Error("full"), 60_000, 5_000, "full", 3],
  ["waits at most limits.callMs", new Error("full"), 60_000, 30_000, "full", 6],
  ["does not wait if it is defined", new (defineError("GONE"))(), 2_000, 5_000, "GONE", 1],
])("a repeat's error %s", async (_, error, firstMs, timeoutMs, result, seconds) => {
  const { cluster, Front, runs } = await open();
  runs.push(
    ({ signal }) => cluster.sleep(firstMs, signal).then(() => "first"),
    () => Promise.reject(error),
    () => "third",
  );
  const startMs = cluster.nowMs;
  const answer = cluster.caller.service(Front, { timeoutMs }).get();
  expect(await cluster.until(answer.catch(({ cause }) => cause.message))).toBe(result);
  expect((cluster.nowMs - startMs) / 1_000).toBeCloseTo(seconds, 1);
  expect(runs).toHaveLength(1);
});

test.each([
  [2, "call", 300],
  [3, "call", 500],
  [4, "call", 1_000],
  [4, "call", 5_000],
  [3, "stream", 1_000],
])(
  "a timeout in a chain of %i names the missing service of the last %s, after %i ms",
  async (length, kind, timeoutMs) => {
    const cluster = new ServiceCluster("timeouts");
    const define = (
      position: number,
    ): ServiceType<{ go: Step }, object, { list(context: ServiceContext): never[] }> =>
      defineService(`step${position}`, {
        calls: {
          go({ service }): Promise<unknown> {
            const next = service(define(position + 1));
            return kind === "stream" && position === length - 1 ? collect(next.list()) : next.go();
          },
        },
        streams: { list: () => [] },
      });
    await cluster.open("123".slice(0, length - 1), (name) => define(Number(name)));
    const { message } = await cluster.failure(cluster.caller.service(define(1), { timeoutMs }).go());
    expect(message).toContain("step2.go()");
    expect(message).toContain(`No node serves "step${length}"`);
  },
);
