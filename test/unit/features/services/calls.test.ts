import { inspect } from "node:util";
import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import {
  checked,
  defineObject,
  defineService,
  type ServiceContext,
  serviceNamed,
} from "../../../../src/index.ts";
import { collect, countOf, ServiceCluster } from "./cluster.ts";

const Pricing = defineService("pricing", {
  calls: {
    order: checked(
      z.object({ sku: z.string() }),
      async (context, { sku }) => `${sku} ${context.signal.aborted}`,
    ),
    sort: (_, items: number[]) => items.sort(),
  },
  reads: {
    quote: (_, sku: string) => sku.length,
    fail() {
      throw Object.assign(new Error("sold out"), { code: "SOLD_OUT" });
    },
  },
  streams: {
    async *history(_, skus: string[]) {
      yield* skus;
    },
  },
});

async function open(names = "a") {
  const cluster = new ServiceCluster("calls");
  await cluster.open(names, () => Pricing);
  return cluster;
}

test.each(["a remote", "the local"])(
  "calls, reads and streams of a service work on %s instance",
  async (where) => {
    const cluster = await open();
    const node = where === "a remote" ? cluster.caller : cluster.server("a").node;
    for (const pricing of [node.service(Pricing), node.service(serviceNamed<typeof Pricing>("pricing"))]) {
      expect(await cluster.until(pricing.quote("apple"))).toBe(5);
      expect(await cluster.until(pricing.order({ sku: "pear" }))).toBe("pear false");
      expect(await cluster.until(pricing.sort([2, 1]))).toEqual([1, 2]);
      expect(await cluster.until(collect(pricing.history(["x", "y"])))).toEqual(["x", "y"]);
    }
    await cluster.run(100);
    expect(cluster.leftovers()).toBe(0);
    expect(node.stats().calls.service).toEqual({ calls: 8, failures: {} });
  },
);

test("a service's client handle has typed methods, and can be printed and converted to JSON", async () => {
  const { caller } = await open("");
  const named = caller.service(serviceNamed<typeof Pricing>("pricing"));
  expectTypeOf(named).toEqualTypeOf(caller.service(Pricing));
  expectTypeOf<keyof typeof named>().toEqualTypeOf<"order" | "sort" | "quote" | "fail" | "history">();
  expectTypeOf(named.quote).toEqualTypeOf<(sku: string) => Promise<number>>();
  expectTypeOf(named.order).toEqualTypeOf<(input: { sku: string }) => Promise<string>>();
  expectTypeOf(named.history).toEqualTypeOf<(skus: string[]) => AsyncIterable<string>>();
  expect(JSON.stringify(caller.service(Pricing, { key: "ann" }))).toBe('{"service":"pricing","key":"ann"}');
  expect(inspect(caller.service(Pricing))).toBe("ServiceHandle pricing");
});

test("a read-only service method that throws is not retried (guarantee V11)", async () => {
  const cluster = await open("ab");
  const error = await cluster.failure(cluster.caller.service(Pricing).fail());
  expect(error).toMatchObject({ code: "CALL_FAILED", outcome: "unknown", cause: { code: "SOLD_OUT" } });
  expect(error.message).toMatch(/^The call to pricing.fail\(\) failed: .*sold out/);
  await cluster.run(3_000);
  const stats = ["a", "b"].flatMap(
    (name) => cluster.server(name).node.stats().services["pricing"]?.methods["fail"] ?? [],
  );
  expect(stats).toMatchObject([{ calls: 1, failures: { SOLD_OUT: 1 } }]);
});

test("a call to a service without instances waits until its timeout (guarantee V7)", async () => {
  const cluster = await open("");
  const error = await cluster.failure(cluster.caller.service(Pricing, { timeoutMs: 300 }).quote("a"));
  expect(error).toMatchObject({ code: "TIMEOUT", outcome: "none", timeoutMs: 300 });
  expect(error.message).toContain('No node serves "pricing"');
  const items = [2, 1];
  const waiting = cluster.caller.service(Pricing).sort(items);
  const stream = cluster.caller.service(serviceNamed<typeof Pricing>("pricing")).history(["x"]);
  items.push(0);
  await cluster.add("a", Pricing);
  expect(await cluster.until(waiting)).toEqual([1, 2]);
  expect(await cluster.until(collect(stream))).toEqual(["x"]);
});

test("a service call goes only to instances that implement the called method (guarantee V8)", async () => {
  const cluster = await open("ab");
  const Newer = defineService("pricing", { reads: { discount: () => "new" } });
  const error = await cluster.failure(cluster.caller.service(Newer).discount());
  expect(error).toMatchObject({ code: "TIMEOUT", outcome: "none" });
  expect(error.message).toContain('has the method "discount". Known: order, sort, quote, fail, history.');
  await cluster.add("c", Newer);
  const answers = await cluster.load(4, 50, () => cluster.caller.service(Newer).discount());
  expect(countOf(answers, "new")).toBe(answers.length);
});

test("call() and send() reach a service by its address, but refuse its streaming methods", async () => {
  const cluster = await open();
  const to = { service: "pricing" };
  expect(await cluster.until(cluster.caller.call(to, { call: "quote", args: ["fig"] }))).toBe(3);
  const refused = await cluster.failure(cluster.caller.call(to, { call: "history", args: [[]] }));
  expect(refused).toMatchObject({ name: "InvalidArgumentError", outcome: "none" });
  cluster.caller.send(to, { call: "fail" });
  cluster.caller.send(to, { call: "history" });
  await cluster.run(100);
  expect(cluster.server("a").node.stats().messages.handlerErrors).toBe(1);
  expect(cluster.caller.stats().messages.undelivered).toBe(1);
  expect(() => cluster.caller.send(to, { call: "quote", args: [() => 1] })).toThrow(
    "argument 1 of pricing.quote()",
  );
});

test("a service finishes handling a one-way message even if the sending node drains at once", async () => {
  const cluster = new ServiceCluster("send");
  const ends: boolean[] = [];
  const work = async ({ signal }: ServiceContext) => {
    await cluster.sleep(1_000, signal);
    ends.push(signal.aborted);
  };
  await cluster.open("a", () => defineService("jobs", { calls: { work } }), { concurrency: 1 });
  for (let job = 0; job < 3; job += 1) cluster.caller.send({ service: "jobs" }, { call: "work" });
  await cluster.until(cluster.caller.drain());
  await cluster.run(1_500);
  expect(ends).toEqual([false, false, false]);
});

const ENDINGS: Record<string, (cluster: ServiceCluster, abort: AbortController) => unknown> = {
  aborts: (_, abort) => abort.abort("enough"),
  "times out": () => undefined,
  dies: (cluster) => cluster.network.kill("caller"),
  stops: (cluster) => cluster.caller.stop(),
};

test.each(Object.keys(ENDINGS))(
  "a service method and its nested call are aborted when the caller %s (guarantee V9)",
  async (how) => {
    const cluster = new ServiceCluster("abort");
    const aborted: string[] = [];
    const remaining: number[] = [];
    const Inner = defineService("inner", {
      calls: {
        async wait({ remainingMs, signal }) {
          remaining.push(remainingMs());
          await cluster.sleep(60_000, signal);
          aborted.push("inner");
        },
      },
    });
    const outer = ({ service }: ServiceContext) =>
      service(Inner)
        .wait()
        .catch(() => aborted.push("outer"));
    const Outer = await cluster.open("a", () => defineService("outer", { calls: { outer } }));
    await cluster.add("b", Inner);
    const abort = new AbortController();
    const timeoutMs = how === "times out" ? 2_000 : 30_000;
    const call = cluster.caller
      .service(Outer, { signal: abort.signal, timeoutMs })
      .outer()
      .catch((error) => error);
    await cluster.run(100);
    ENDINGS[how]?.(cluster, abort);
    await cluster.run(3_000);
    expect(aborted.sort()).toEqual(["inner", "outer"]);
    expect(remaining[0]).toBeCloseTo(timeoutMs, -2);
    if (how === "aborts") expect(await call).toBe("enough");
    if (how === "times out") expect(await call).toMatchObject({ code: "TIMEOUT", outcome: "unknown" });
  },
);

test("a service call fails if closing the instance interrupts its method", async () => {
  const cluster = new ServiceCluster("deadline");
  const work = ({ signal }: ServiceContext) => cluster.sleep(60_000, signal);
  const Jobs = await cluster.open("a", () => defineService("jobs", { calls: { work } }));
  const failure = cluster.caller
    .service(Jobs)
    .work()
    .catch((error) => error);
  await cluster.run(100);
  await cluster.until(cluster.server("a").instance.close({ deadlineMs: 200 }), 300);
  expect(await cluster.until(failure)).toMatchObject({ code: "NO_SUCH_PROCESS", outcome: "unknown" });
  expect(cluster.server("a").node.stats().processes).toBe(0);
});

test("a service method that ran is not retried when a call that it made fails without running (guarantee V1)", async () => {
  const cluster = new ServiceCluster("nested");
  let runs = 0;
  const outer = ({ service }: ServiceContext) => {
    runs += 1;
    return service(Pricing, { timeoutMs: 50 }).quote("apple");
  };
  const Outer = await cluster.open("ab", () => defineService("outer", { calls: { outer } }));
  const error = await cluster.failure(cluster.caller.service(Outer).outer());
  expect(error).toMatchObject({ outcome: "unknown", cause: { outcome: "none" } });
  expect(runs).toBe(1);
});

test("a method that runs during a drain can call a service that only its own node serves", async () => {
  const cluster = new ServiceCluster("drain");
  const place = async ({ service }: ServiceContext) => {
    await cluster.sleep(200);
    return service(Pricing).quote("apple");
  };
  const Orders = await cluster.open("a", () => defineService("orders", { calls: { place } }));
  const { node } = cluster.server("a");
  node.serve(Pricing);
  const placed = cluster.caller.service(Orders).place();
  await cluster.eventually(() => node.stats().services["orders"]?.running === 1);
  const drained = node.drain();
  const remote = await cluster.failure(cluster.caller.service(Pricing, { timeoutMs: 50 }).quote("pear"));
  expect(remote).toMatchObject({ outcome: "none" });
  expect(await cluster.until(placed)).toBe(5);
  await cluster.until(drained, 100);
});

test("spreading a service method's context object copies all of its properties", async () => {
  const cluster = new ServiceCluster("spread");
  const members = (context: ServiceContext) =>
    Object.entries({ ...new Proxy(context, {}) }).map(([key, value]) => `${key}: ${typeof value}`);
  const Wrapped = await cluster.open("a", () => defineService("wrapped", { reads: { members } }));
  const found = await cluster.until(cluster.caller.service(Wrapped).members());
  expect(found.sort()).toEqual(["remainingMs: function", "service: function", "signal: object"]);
});

test("a caller can iterate a service stream without having the service's definition", async () => {
  const cluster = await open();
  const pricing = cluster.caller.service(serviceNamed("pricing"));
  const read = async () => collect((await pricing["history"]?.(["x"])) as AsyncIterable<string>);
  expect(await cluster.until(read())).toEqual(["x"]);
  const notStream = await cluster.failure(collect(pricing["quote"]?.("x") as AsyncIterable<unknown>));
  expect(notStream.message).toContain("pricing.quote() is not a stream");
});

test("a node drains promptly despite constant nested calls to its own services", async () => {
  const cluster = new ServiceCluster("nested drain");
  const outer = async ({ service }: ServiceContext, ms: number) => {
    await cluster.sleep(ms);
    return service(Pricing).quote("apple");
  };
  const Outer = await cluster.open("a", () => defineService("outer", { calls: { outer } }));
  const { node } = cluster.server("a");
  node.serve(Pricing);
  const loop = async (ms: number) => {
    for (;;) await node.service(Outer).outer(ms);
  };
  const ends = [13, 29, 47].map((ms) => loop(ms).catch((error) => error.outcome));
  await cluster.until(cluster.sleep(100));
  await cluster.until(node.drain(), 300);
  expect(await Promise.all(ends)).toEqual(["none", "none", "none"]);
});

test("a drain waits for the calls that its node has already made to a service", async () => {
  const cluster = new ServiceCluster("outgoing");
  const Jobs = await cluster.open("a", () =>
    defineService("jobs", { calls: { work: () => cluster.sleep(500).then(() => "done") } }),
  );
  const answer = cluster.caller.service(Jobs).work();
  expect(await cluster.until(Promise.all([answer, cluster.caller.drain()]))).toEqual(["done", undefined]);
});

test("a deadlock between a service and an object times out, naming the blocking call", async () => {
  const cluster = new ServiceCluster("cycle");
  const node = await cluster.start("a");
  const total = (): Promise<unknown> => node.object(Cart, "ann").count();
  const Totals = defineService("totals", { calls: { total } });
  const checkout = (): Promise<unknown> => cluster.sleep(10).then(() => node.service(Totals).total());
  const Cart = defineObject("cart", { state: () => ({}), calls: { checkout, count: () => 1 } });
  node.host(Cart);
  node.serve(Totals);
  await cluster.run(1_000);
  const error = await cluster.failure(node.object(Cart, "ann").checkout());
  expect(error).toMatchObject({
    code: "TIMEOUT",
    blockedBy: expect.stringMatching(/cart.checkout.*awaits a service/),
  });
});
