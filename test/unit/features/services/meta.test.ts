import { expect, test } from "vitest";
import { defineService, type ServiceContext, type ServiceHandle } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

const Echo = defineService("echo", {
  calls: {
    meta: ({ meta }) => meta,
    has: (context) => "meta" in context,
    isFrozen: ({ meta }) => meta !== undefined && Object.isFrozen(meta),
    length: (_, text: string) => text.length,
  },
  streams: { metas: ({ meta }) => [meta] },
});

test("meta reaches calls, both runs of a read, streams and one-way messages", async () => {
  const cluster = new ServiceCluster("meta");
  const seen: unknown[] = [];
  const note = ({ meta }: ServiceContext, ...args: string[]) => seen.push([meta, ...args]);
  const Notes = await cluster.open("ab", () =>
    defineService("notes", {
      calls: { note },
      reads: { slow: (context) => cluster.sleep(note(context, "read") === 1 ? 2_000 : 1) },
      streams: { list: (context) => [note(context, "stream")] },
    }),
  );
  const meta = { tenant: "acme" };
  const notes = cluster.caller.service(Notes, { meta });
  await cluster.until(notes.slow());
  await cluster.until(notes.note("call"));
  await cluster.until(collect(notes.list()));
  await cluster.until(cluster.caller.call({ service: "notes" }, { call: "note", args: ["address"], meta }));
  cluster.caller.send({ service: "notes" }, { call: "note", args: ["one-way"], meta });
  await cluster.run(2_000);
  expect(seen).toEqual(["read", "read", "call", "stream", "address", "one-way"].map((way) => [meta, way]));
});

test("nested calls and streams merge their meta over what arrived", async () => {
  const cluster = new ServiceCluster("merge");
  await cluster.open("a", () => Echo);
  const Front = defineService("front", {
    calls: {
      pass(context) {
        context.meta = { tenant: "assigned" };
        const own = context.service(Echo, { meta: { user: { id: 2 } } });
        return Promise.all([context.service(Echo).meta(), own.meta(), collect(own.metas())]);
      },
    },
  });
  await cluster.add("front", Front);
  const meta = { tenant: "acme", user: { id: 1, isAdmin: true } };
  const merged = { tenant: "acme", user: { id: 2 } };
  expect(await cluster.until(cluster.caller.service(Front, { meta }).pass())).toEqual([
    meta,
    merged,
    [merged],
  ]);
});

test("meta is copied by service(), arrives frozen, and is absent by default", async () => {
  const cluster = new ServiceCluster("copy");
  await cluster.open("a", () => Echo);
  const meta = { at: new Date(1) };
  const echo = cluster.caller.service(Echo, { meta });
  meta.at.setTime(2);
  const answers = Promise.all([echo.meta(), echo.isFrozen(), cluster.caller.service(Echo).has()]);
  expect(await cluster.until(answers)).toEqual([{ at: new Date(1) }, true, false]);
});

test("service() refuses meta that is not a small plain object", async () => {
  const node = await new ServiceCluster("invalid").start("a");
  for (const meta of [null, "acme", [], new Map(), new (class User {})(), { log() {} }])
    expect(() => node.service(Echo, { meta: meta as object })).toThrow(
      expect.objectContaining({ code: "INVALID_ARGUMENT" }),
    );
  expect(() => node.service(Echo, { meta: { text: "x".repeat(8_192) } })).toThrow("metadataBytes");
});

test.each([1_024, 524_288])(
  "meta does not count toward a limits.messageBytes of %i",
  async (messageBytes) => {
    const cluster = new ServiceCluster("sizes");
    const options = { limits: { messageBytes } };
    const server = await cluster.start("a", options);
    server.serve(Echo);
    for (const node of [server, await cluster.start("caller", options)]) {
      const echo = node.service(Echo, { meta: { text: "x".repeat(8_180) } });
      expect(await cluster.until(echo.length("x".repeat(messageBytes)))).toBe(messageBytes);
    }
  },
);

test.each([
  ["a verified tenant", { tenant: "acme" }, { tenant: "acme" }, false],
  ["no meta", undefined, undefined, false],
  ["a class instance", { id: 1, tenant: new (class Tenant {})() }, { id: 1 }, true],
  ["an oversized field", { id: 1, tenant: "x".repeat(9_000) }, { id: 1 }, true],
])("nested calls never get the caller's claim if around assigns %s", async (_, assigned, sent, warns) => {
  const cluster = new ServiceCluster("assigned");
  await cluster.open("a", () => Echo);
  const seen: unknown[] = [];
  const pass = async ({ service }: ServiceContext) => {
    const own = service(Echo, { meta: { own: true } });
    seen.push(await Promise.all([service(Echo).meta(), collect(service(Echo).metas()), own.meta()]));
    return [];
  };
  const Front = defineService("front", { calls: { pass }, reads: { read: pass }, streams: { list: pass } });
  await cluster.add("front", Front, {
    around(context, _, next) {
      context.meta = assigned;
      return pass(context).then(next);
    },
  });
  const meta = { tenant: "claimed", isAdmin: true };
  const front = cluster.caller.service(Front, { meta });
  cluster.caller.send({ service: "front" }, { call: "pass", meta });
  const local = cluster.server("front").node.service(Front);
  await cluster.until(Promise.all([front.pass(), front.read(), collect(front.list()), local.pass()]));
  await cluster.run(100);
  expect(seen).toEqual(new Array(10).fill([sent, [sent], { ...sent, own: true }]));
  expect(JSON.stringify(cluster.problems).includes("do not inherit")).toBe(warns);
});

test("context.service throws if the fields that around assigns are too large together", async () => {
  const cluster = new ServiceCluster("large");
  await cluster.open("a", () => Echo, {
    around(context) {
      context.meta = { first: "x".repeat(5_000), second: "x".repeat(5_000) };
      context.service(Echo);
    },
  });
  expect((await cluster.failure(cluster.caller.service(Echo).meta())).message).toContain("metadataBytes");
});

test("a handle that is kept beyond its method carries no meta into later calls", async () => {
  const cluster = new ServiceCluster("kept");
  await cluster.open("a", () => Echo);
  let first: ServiceContext | undefined;
  let kept: ServiceHandle<typeof Echo> | undefined;
  const Front = defineService("front", {
    calls: {
      pass(context) {
        first ??= context;
        kept ??= context.service(Echo, { timeoutMs: 1_000 });
        return kept.meta();
      },
    },
  });
  await cluster.add("front", Front);
  const pass = (tenant: string) => cluster.until(cluster.caller.service(Front, { meta: { tenant } }).pass());
  expect(await pass("acme")).toEqual({ tenant: "acme" });
  await expect(pass("globex")).rejects.toMatchObject({ cause: { code: "INVALID_ARGUMENT" } });
  await expect(cluster.until(collect((kept ?? expect.unreachable()).metas()))).rejects.toThrow(
    "context.service()",
  );
  // Work that goes on after its method asks for a handle again.
  expect(await cluster.until(Promise.resolve(first?.service(Echo).meta()))).toEqual({ tenant: "acme" });
});
