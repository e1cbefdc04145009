import { expect, test } from "vitest";
import { type AnyServiceType, defineService } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

type Kind = "calls" | "reads";

/** Starts one instance per entry. The first run of `work` takes `firstMs`, and later ones take `laterMs`. */
async function open(kinds: Record<string, Kind>, firstMs: number, laterMs = 5) {
  const cluster = new ServiceCluster("repeats");
  const starts: string[] = [];
  const delays = [firstMs];
  const define = (name: string, kind: Kind) => {
    const work = async () => {
      starts.push(name);
      await cluster.sleep(delays.shift() ?? laterMs);
      return name;
    };
    // The handle has the same type for both tables.
    return defineService("jobs", { [kind as "reads"]: { work } } as { reads: { work: typeof work } });
  };
  cluster.caller = await cluster.start("caller");
  for (const [name, kind] of Object.entries(kinds)) await cluster.add(name, define(name, kind));
  const jobs = (kind: Kind, key?: string) => cluster.caller.service(define("caller", kind), { key });
  return { cluster, define, delays, jobs, starts };
}

test.each<[string, Kind, Record<string, Kind>, number]>([
  [
    "is retried if the caller and all instances define it as read-only",
    "reads",
    { a: "reads", b: "reads" },
    2,
  ],
  ["runs only once if one instance defines it as mutating", "reads", { a: "reads", b: "calls" }, 1],
  ["runs only once if the caller defines it as mutating", "calls", { a: "reads", b: "reads" }, 1],
])("a slow service method %s", async (_, kind, kinds, runs) => {
  const { cluster, jobs, starts } = await open(kinds, 1_500);
  await cluster.until(jobs(kind).work());
  expect(starts).toHaveLength(runs);
});

test.each<[string, Kind, Kind]>([
  ["a mutating method is not retried on an instance that defines it as read-only", "calls", "reads"],
  ["a read-only method is not retried on an instance that defines it as mutating", "reads", "calls"],
])("after a service instance crashes, %s", async (_, older, newer) => {
  const { cluster, define, jobs, starts } = await open({ a: older }, 4_000);
  const outcome = jobs("reads")
    .work()
    .catch((error) => error.outcome);
  await cluster.add("b", define("b", newer));
  cluster.network.kill("a");
  expect(await cluster.until(outcome)).toBe("unknown");
  expect(starts).toEqual(["a"]);
});

test("a service call goes only to instances that agree on whether the method is a stream", async () => {
  const cluster = new ServiceCluster("kinds");
  const Older = defineService("rows", { reads: { list: () => "whole" } });
  const Newer = defineService("rows", { streams: { list: () => ["streamed"] } });
  await cluster.open("ab", (name): AnyServiceType => (name === "a" ? Older : Newer));
  for (let turn = 0; turn < 2; turn += 1) {
    expect(await cluster.until(cluster.caller.service(Older).list())).toBe("whole");
    expect(await cluster.until(collect(cluster.caller.service(Newer).list()))).toEqual(["streamed"]);
  }
});

test("a service read with a routing key is retried elsewhere only if its instance is very slow", async () => {
  const { cluster, delays, jobs, starts } = await open({ a: "reads", b: "reads" }, 5);
  const keyed = jobs("reads", "ann");
  const owner = await cluster.until(keyed.work());
  delays.push(200);
  expect(await cluster.until(keyed.work())).toBe(owner);
  expect(starts).toEqual([owner, owner]);
  delays.push(1_000);
  expect(await cluster.until(keyed.work())).not.toBe(owner);
  expect(await cluster.until(keyed.work())).toBe(owner);
});

test("when a routing key's service instance hangs, reads fail over but mutating calls wait", async () => {
  const { cluster, jobs, starts } = await open({ a: "reads", b: "reads" }, 5);
  const owner = await cluster.until(jobs("reads", "ann").work());
  cluster.network.pause(owner);
  const heal = cluster.network.deafen(owner, "caller");
  await cluster.eventually(() => cluster.caller.nodes().some(({ state }) => state === "suspect"));
  const called = jobs("calls", "ann").work();
  expect(await cluster.until(jobs("reads", "ann").work(), 100)).not.toBe(owner);
  expect(starts).toHaveLength(2);
  heal();
  cluster.network.resume(owner);
  expect(await cluster.until(called)).toBe(owner);
});
