import { connect } from "nats";
import { expect, test } from "vitest";
import { embeddedBus, startNode } from "../../../src/index.ts";
import { memoryLeases } from "../../../src/testing.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

test("`names --strict` lists the holders of strict names by scope and prefix", async () => {
  const port = await freePort();
  await using node = await startNode({ cluster: "strict", bus: embeddedBus({ port }) });
  const variables = { ROLLCALL_BUS_PORT: String(port), ROLLCALL_CLUSTER: "strict" };
  const list = (...words: string[]) => rollcallInProcess(["names", "--strict", ...words], variables);
  const { pid } = node.spawn();
  const { token } = await node.strictNames.register("lock:1", pid, { meta: 7 });
  await node.strictNames.register("leader", pid);
  await (await node.scope("tenant")).strictNames.register("lock:2", pid, { meta: 8 });

  const { code, stdout } = await list("lock:");
  expect(code).toBe(0);
  expect(stdout.trim().split(/\s+/)).toEqual([
    "NAME",
    "PID",
    "TOKEN",
    "HOLDERS",
    "HELD",
    "WAITING",
    "META",
    "lock:1",
    pid,
    `${token}`,
    "1",
    "holder",
    expect.stringMatching(/^\d+m?s$/),
    "0",
    "7",
  ]);
  expect(JSON.parse((await list("--scope", "tenant", "--json")).stdout)).toMatchObject({
    items: [{ name: "lock:2", pid, node: node.id, meta: 8 }],
    unanswered: [],
  });
});

test("`names --strict` shows a lock with permits as one row, with its waiters", async () => {
  const port = await freePort();
  await using node = await startNode({ cluster: "rows", bus: embeddedBus({ port }) });
  const variables = { ROLLCALL_BUS_PORT: String(port), ROLLCALL_CLUSTER: "rows" };
  const list = async (...words: string[]) =>
    (await rollcallInProcess(["names", "--strict", ...words], variables)).stdout;
  const take = (name: string, options = {}) => node.strictNames.lock(name, { permits: 5, ...options });
  const held = [await take("api"), await take("api"), await take("api"), await take("db", { take: "all" })];
  const waiting = [1, 2].map(() => node.strictNames.withLock("db", () => {}, { permits: 5 }));

  expect((await list()).trim().split("\n").slice(1)).toEqual([
    expect.stringMatching(/^api +\S+ +\d+ +3 of 5 permits +\d+m?s +0$/),
    expect.stringMatching(/^db +\S+ +\d+ +a writer has 5 of 5 permits +\d+m?s +2$/),
  ]);
  const json = await list("--json");
  expect(json).not.toContain("#rollcall");
  expect(JSON.parse(json).items).toMatchObject([
    { name: "api", node: node.id, permits: { held: 3, total: 5 }, holders: { length: 3 }, waiting: 0 },
    { name: "db", holders: [{ isWriter: true }], heldMs: expect.any(Number), waiting: 2 },
  ]);
  expect(JSON.parse(await list("api#", "--json")).items).toEqual([]);
  await Promise.all([...held.map((lock) => lock.release()), ...waiting]);
});

test("`whereis --strict` refuses to call a name free that is held on other lease servers", async () => {
  const port = await freePort();
  await using node = await startNode({
    cluster: "other",
    bus: embeddedBus({ port }),
    leases: memoryLeases(),
  });
  await node.strictNames.register("job", node.spawn());
  const variables = { ROLLCALL_BUS_PORT: String(port), ROLLCALL_CLUSTER: "other" };
  const whereis = (name: string) => rollcallInProcess(["whereis", name, "--strict"], variables);
  expect(await whereis("job")).toMatchObject({ code: 2, stderr: expect.stringContaining("REDIS_URLS") });
  expect(await whereis("jo")).toMatchObject({ code: 3 });
});

test("`names --strict` does not create the stream of JetStream leases", async () => {
  await using nats = await NatsServer.start({ jetstream: true });
  expect((await rollcallInProcess(["names", "--strict"], { NATS_URL: nats.url })).code).toBe(0);
  const connection = await connect({ servers: nats.url });
  const { streams } = await (await connection.jetstreamManager()).getAccountInfo();
  await connection.close();
  expect(streams).toBe(0);
});
