import { expect, test } from "vitest";
import { type ClusterNode, embeddedBus, NameTakenError, startNode } from "../../../src/index.ts";
import { Cli } from "../../support/cli/command.ts";
import { Journal } from "../../support/cli/journal.ts";
import { eventually, pause } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";

test.concurrent("leases on the embedded message broker survive the exit of the node that hosts the broker", async () => {
  const bus = embeddedBus({ port: await freePort() });
  const start = (name: string) => startNode({ cluster: "strict", name, bus });
  const host = await start("host");
  await using a = await start("a");
  await using b = await start("b");
  const first = await a.strictNames.register("job", a.spawn());
  await expect(b.strictNames.register("job", b.spawn())).rejects.toBeInstanceOf(NameTakenError);
  expect(await host.strictNames.lookup("job")).toMatchObject({ pid: first.pid, token: first.token });
  const waiting = b.strictNames.register("job", b.spawn(), { wait: true });
  await eventually(() => b.stats().leases.waiting === 1);
  await host.stop();
  // Longer than the lease would last without renewals.
  await pause(4_000);
  expect(first.isHeld()).toBe(true);
  expect(await b.strictNames.lookup("job")).toMatchObject({ pid: first.pid, token: first.token });
  await first.release();
  const second = await waiting;
  expect(second.token).toBeGreaterThan(first.token);
});

test.concurrent("a cluster singleton keeps its state when its node leaves, even if that node hosts the embedded broker", async () => {
  const bus = embeddedBus({ port: await freePort() });
  const starts: unknown[] = [];
  const stand = async (name: string): Promise<ClusterNode> => {
    const node = await startNode({ cluster: "strict", name, bus });
    const run = ({ handed }: { handed?: number | undefined }) => {
      starts.push(handed);
      return { stop: () => (handed ?? 0) + 1 };
    };
    node.singleton<number>("count", run, { strict: true });
    return node;
  };
  const host = await stand("host");
  await eventually(() => starts.length === 1);
  await using _a = await stand("a");
  await using _b = await stand("b");
  await host.drain();
  await eventually(() => starts.length === 2);
  // Longer than the lease would last without renewals.
  await pause(4_000);
  expect(starts).toEqual([undefined, 1]);
});

test("a job runs on one of three local processes at a time, even if the embedded bus host is killed", async () => {
  using journal = new Journal();
  const variables = { ROLLCALL_BUS_PORT: `${await freePort()}` };
  const run = (name: string): Cli =>
    new Cli(["register", "job", "--strict", "--node", name, "--", ...journal.command()], {
      ...variables,
      JOB_OF: name,
    });
  await using one = run("one");
  const first = await journal.started(1);
  await using _two = run("two");
  await using _three = run("three");
  one.signal("SIGKILL");
  const second = await journal.started(2);
  expect(first.of).toBe("one");
  expect(BigInt(second.token ?? "")).toBeGreaterThan(BigInt(first.token ?? ""));
  const { length } = journal.lines;
  await eventually(() => journal.lines.length > length + 20);
  expect(journal.overlaps).toStrictEqual([]);
});

test("a strict name is lost while the embedded bus host hangs", async () => {
  using journal = new Journal();
  const started = await startHost(journal);
  await using host = started.host;
  await using node = await startNode({
    cluster: "strict",
    name: "a",
    bus: embeddedBus({ port: started.port }),
  });
  const held = await node.strictNames.register("job", node.spawn());
  expect(held.isHeld()).toBe(true);
  host.signal("SIGSTOP");
  try {
    await eventually(() => held.signal.aborted);
  } finally {
    host.signal("SIGCONT");
  }
  expect(held.isHeld()).toBe(false);
  const next = await node.strictNames.register("job", node.spawn(), { wait: true });
  expect(next.token).toBeGreaterThan(held.token);
});

/** Starts an OS process that hosts the bus on a free port. */
async function startHost(journal: Journal): Promise<{ host: Cli; port: number }> {
  const port = await freePort();
  const host = new Cli(["register", "anchor", "--", ...journal.command()], {
    ROLLCALL_BUS_PORT: `${port}`,
    ROLLCALL_CLUSTER: "strict",
  });
  await journal.started(1);
  return { host, port };
}

test.concurrent("a holder keeps its strict name when the embedded bus host is killed", async () => {
  using journal = new Journal();
  const started = await startHost(journal);
  await using host = started.host;
  const bus = embeddedBus({ port: started.port });
  await using a = await startNode({ cluster: "strict", name: "a", bus });
  await using b = await startNode({ cluster: "strict", name: "b", bus });
  const held = await a.strictNames.register("job", a.spawn());
  const waiting = b.strictNames.register("job", b.spawn(), { wait: true, timeoutMs: 30_000 });
  host.signal("SIGKILL");
  await eventually(() => b.nodes().length === 2);
  // The new host grants this only when all leases of the former host have expired.
  await b.strictNames.register("other", b.spawn(), { wait: true, timeoutMs: 30_000 });
  expect(held.isHeld()).toBe(true);
  expect(await b.strictNames.lookup("job")).toMatchObject({ pid: held.pid, token: held.token });
  await held.release();
  expect((await waiting).token).toBeGreaterThan(held.token);
});

test.concurrent("startNode waits for an embedded bus host that is blocked for 3 s", async () => {
  using journal = new Journal();
  const started = await startHost(journal);
  await using host = started.host;
  host.signal("SIGSTOP");
  const resumed = pause(3_000).then(() => host.signal("SIGCONT"));
  const starting = startNode({ cluster: "strict", name: "a", bus: embeddedBus({ port: started.port }) });
  await Promise.allSettled([resumed, starting]);
  await using node = await starting;
  expect(node.names.whereis("anchor")).toBeDefined();
});
