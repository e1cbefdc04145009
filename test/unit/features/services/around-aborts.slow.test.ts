import { describe, expect, test } from "vitest";
import { defineService, type ServiceAround } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

/** Serves a bank whose `around` waits `waitMs` for a connection, and then runs a transaction. */
async function open(where: string, waitMs: number, around?: ServiceAround) {
  const cluster = new ServiceCluster("aborts");
  const steps: string[] = [];
  const begin = () => [steps.push("begin")];
  const Bank = defineService("bank", {
    calls: { pay: begin },
    reads: { balance: begin },
    streams: {
      list: begin,
      async *transfer({ signal }, atAbort: string) {
        yield "debited";
        while (atAbort === "is held back") yield "x".repeat(70_000);
        await cluster.sleep(100_000, signal);
        if (atAbort === "throws") throw new Error("query cancelled");
        if (atAbort === "yields") yield "more";
      },
    },
  });
  const transaction: ServiceAround = async (_, __, next) => {
    await cluster.sleep(waitMs);
    try {
      await next();
      steps.push("commit");
    } catch (error) {
      steps.push((error as Error).name);
      throw new Error("rolled back");
    }
  };
  await cluster.open("a", () => Bank, { around: around ?? transaction });
  const { instance, node } = cluster.server("a");
  const caller = where === "local" ? node : cluster.caller;
  const controller = new AbortController();
  const events: Record<string, () => unknown> = {
    "the caller aborts": () => controller.abort(),
    "the caller's node stops": () => caller.stop(),
    "the caller's node dies": () => cluster.network.kill("caller"),
    "the instance closes": () => instance.close({ deadlineMs: 10 }),
    "the node drains": () => node.drain({ deadlineMs: 10 }),
  };
  let hasStats = true;
  void node.closed.then(() => {
    hasStats = false;
  });
  const expectNoFailures = () => {
    if (!hasStats) return;
    const stats = node.stats().services["bank"];
    expect(stats?.running).toBe(0);
    for (const method of Object.values(stats?.methods ?? {})) expect(method.failures).toEqual({});
  };
  const bank = (timeoutMs = 60_000) => caller.service(Bank, { signal: controller.signal, timeoutMs });
  return { bank, caller, cluster, events, expectNoFailures, instance, steps };
}

describe.each(["local", "remote"])("with a %s caller", (where) => {
  const causes = ["the caller aborts", "the caller's node stops", "the instance closes", "the node drains"];
  if (where === "remote") causes.push("the caller's node dies");

  test.each([...causes, "the reader leaves"])("a stream's next() rejects if %s", async (cause) => {
    const { bank, cluster, events, expectNoFailures, steps } = await open(where, 0);
    const readers = ["throws", "returns", "yields", "is held back"].map((atAbort) =>
      bank().transfer(atAbort)[Symbol.asyncIterator](),
    );
    await cluster.until(Promise.all(readers.map((reader) => reader.next())));
    if (cause === "the reader leaves") for (const reader of readers) void reader.return?.();
    else events[cause]?.();
    await cluster.run(20_000);
    expect(steps).toEqual(new Array(4).fill("AbortError"));
    expectNoFailures();
  });

  test.each(causes)("no method begins if %s during around", async (cause) => {
    const { bank, cluster, events, expectNoFailures, steps } = await open(where, 20_000);
    void Promise.allSettled([bank().pay(), bank().balance(), collect(bank().list())]);
    await cluster.run(100);
    events[cause]?.();
    await cluster.run(21_000);
    expect(steps).toEqual(new Array(3).fill("AbortError"));
    expectNoFailures();
  });

  test("no method begins after its caller's timeout", async () => {
    const { bank, cluster, expectNoFailures, steps } = await open(where, 1_000);
    for (const timeoutMs of [500, 1_000])
      expect((await cluster.failure(bank(timeoutMs).pay())).code).toBe("TIMEOUT");
    await cluster.run(1_000);
    expect(steps).toEqual(["AbortError", "AbortError"]);
    expectNoFailures();
  });

  test("a one-way message outlasts a slow around, but not its instance", async () => {
    const { caller, cluster, instance, steps } = await open(where, 10_000);
    for (const waitMs of [11_000, 100]) {
      caller.send({ service: "bank" }, { call: "pay" });
      await cluster.run(waitMs);
    }
    void instance.close({ deadlineMs: 10 });
    await cluster.run(11_000);
    expect(steps).toEqual(["begin", "commit", "AbortError"]);
    expect(JSON.stringify(cluster.problems)).toContain("one-way message to a service failed");
  });
});

// Vitest fails the run on an unhandled rejection.
test("an abort is no unhandled rejection in a chain that around does not await", async () => {
  const { bank, cluster, events, steps } = await open("remote", 0, async (_, { method }, next) => {
    if (method === "pay") await cluster.sleep(1_000);
    void next()
      .then(() => steps.push("commit"))
      .finally(() => steps.push(method));
  });
  void Promise.allSettled([bank().pay(), collect(bank().transfer("returns"))]);
  await cluster.run(100);
  events["the caller aborts"]?.();
  await cluster.run(2_000);
  expect(steps).toEqual(["transfer", "pay"]);
});
