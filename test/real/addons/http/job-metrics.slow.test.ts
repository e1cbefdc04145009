import { expect, test, vi } from "vitest";
import { startProbes } from "../../../../src/http.ts";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import { freePort } from "../../../support/network/free-port.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };

function refuse(): never {
  throw new Error("refused");
}

test("a scrape reads the node's statistics once, and anew each time", async () => {
  await using node = await startNode({
    cluster: "once",
    logger,
    bus: embeddedBus({ port: await freePort() }),
  });
  await using probes = await startProbes(node, { host: "127.0.0.1", port: 0, processMetrics: false });
  const stats = vi.spyOn(node, "stats");
  const processes = async () =>
    Number(/^rollcall_processes (\d+)/m.exec(await (await fetch(`${probes.url}/metrics`)).text())?.[1]);
  const before = await processes();
  node.spawn();
  expect([await processes(), stats.mock.calls.length]).toEqual([before + 1, 2]);
});

test("the probes count running, failing and waiting jobs for each family", async () => {
  await using node = await startNode({
    cluster: "jobs",
    logger,
    bus: embeddedBus({ port: await freePort() }),
  });
  await using probes = await startProbes(node, { host: "127.0.0.1", port: 0, processMetrics: false });
  const read = async (family: string) => {
    const text = await (await fetch(`${probes.url}/metrics`)).text();
    const lines = text.matchAll(
      new RegExp(`^rollcall_singletons?_([a-z]+)\\w*\\{family="${family}"\\} (\\d+)`, "gm"),
    );
    return Object.fromEntries(Array.from(lines, ([, name, value]) => [name, Number(value)]));
  };
  const keys = ["a", "b", "c"];
  const full = node.singletons("full", () => {}, { keys, maxJobsPerNode: 2 });
  const broken = node.singletons("broken", refuse, { keys });
  node.singleton("bad", refuse);
  await Promise.all([full.refresh(), broken.refresh(), node.singleton("good", () => {}).ready()]);

  expect(await read("full")).toEqual({ running: 2, failing: 0, waiting: 1, restarts: 0 });
  expect(await read("broken")).toMatchObject({ running: 0, failing: 3, waiting: 0 });
  expect((await read("broken"))["restarts"]).toBeGreaterThanOrEqual(3);
  expect(await read("")).toMatchObject({ running: 1, failing: 1, waiting: 0 });
  await broken.leave();
  expect(await read("broken")).toEqual({});
});
