import { afterEach, describe, expect, test } from "vitest";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  type NodeOptions,
  natsBus,
  startNode,
} from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const cleanUps: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

async function serverWith(config: string) {
  const server = await NatsServer.start({ config });
  cleanUps.push(() => server[Symbol.asyncDispose]());
  const start = async (name: string, limits: NodeOptions["limits"] = {}): Promise<ClusterNode> => {
    const node = await startNode({
      cluster: "small",
      name,
      bus: natsBus({ servers: server.url }),
      limits: { startMs: 20_000, ...limits },
    });
    cleanUps.push(() => node.stop());
    return node;
  };
  return { server, start };
}

/** How many times this node has asked its peers for missed updates. */
function repairsOf(node: ClusterNode): number {
  const { cluster } = node.stats();
  return (cluster["tables.gaps"] ?? 0) + (cluster["tables.digestMismatches"] ?? 0);
}

describe.each([
  ["4 KiB", 4_096, 7_000],
  ["64 KiB", 65_536, 300_000],
])("on a server with a max_payload of %s", (title, maxPayload, metaBytes) => {
  const limits = { metadataBytes: 1_048_576 };

  test(`writes replicate to existing and new nodes when NATS limits messages to ${title}`, async () => {
    const { start } = await serverWith(`max_payload: ${maxPayload}`);
    const [a, b] = [await start("a", limits), await start("b", limits)];
    const meta = "m".repeat(metaBytes);
    const holder = a.spawn();
    await a.names.register("own", holder, { meta });
    // Another node registers the name for a process of this node.
    await b.names.register("asked for", holder, { meta });
    await b.names.update("own", (present) => `${String(present)}!`);
    a.groups.join("group", holder, { meta });
    const presence = createPresence(createPubSub(a));
    for (let index = 0; index < 40; index += 1)
      presence.track(holder, "room", `visitor ${index}`, { of: meta.slice(0, metaBytes / 40) });
    await Promise.all(
      Array.from({ length: 2_000 }, (_, index) => a.names.register(`${index}`.padEnd(60, "-"), a.spawn())),
    );
    // Every open scope is listed in the node's greeting and in each heartbeat.
    for (let index = 0; index < 20; index += 1) await a.scope(`${index}`.padEnd(500, "s"));
    await a.settled();
    const c = await start("c", limits);
    for (const node of [b, c]) {
      expect(node.names.whereis("own")?.meta).toBe(`${meta}!`);
      expect(node.names.whereis("asked for")?.meta).toBe(meta);
      expect(node.groups.members("group")[0]?.meta).toBe(meta);
      expect(Object.keys(createPresence(createPubSub(node)).list("room"))).toHaveLength(40);
      expect(node.names.count()).toBe(2_002);
      expect(node.nodes().find(({ id }) => id === a.id)?.scopes).toHaveLength(21);
    }
    for (const node of [a, b, c]) expect(node.stats().messages.stateDropped).toBe(0);
  });

  test(`process monitors receive long exit reasons when NATS limits messages to ${title}`, async () => {
    const { start } = await serverWith(`max_payload: ${maxPayload}`);
    const [a, b] = [await start("a"), await start("b")];
    const processes = Array.from({ length: 200 }, () => a.spawn());
    for (const [index, process] of processes.entries()) a.groups.join(`${index}`, process);
    await a.settled();
    const downs = processes.map((process) => b.monitor(process.pid).down);
    const error = new Error("e".repeat(2_000));
    for (const process of processes) process.exit({ kind: "error", error });
    for (const { reason } of await Promise.all(downs)) expect(reason).toMatchObject({ kind: "error", error });
    await eventually(() => b.groups.list().length === 0);
  });
});

test("large entries still replicate after NATS is reloaded with a smaller max_payload", async () => {
  const { server, start } = await serverWith("max_payload: 1048576");
  const limits = { metadataBytes: 1_048_576 };
  const [a, b] = [await start("a", limits), await start("b", limits)];
  const meta = "m".repeat(900_000);
  await a.names.register("large", a.spawn(), { meta });
  await server.configure("max_payload: 65536");
  server.signal("SIGHUP");
  await eventually(() => server.log.includes("Reloaded: max_payload"));
  await a.names.register("larger", a.spawn(), { meta: `${meta}!` });
  await a.names.register("small", a.spawn());
  await b.names.waitFor("small", { timeoutMs: 20_000 });
  const c = await start("c", limits);
  expect([...c.names.list()].map(({ name }) => name).sort()).toEqual(["large", "larger", "small"]);
  await a.settled();
  const repairs = [b, c].map(repairsOf);
  const beats = () => a.stats().cluster["membership.beats"] ?? 0;
  const before = beats();
  await eventually(() => beats() >= before + 3);
  expect([b, c].map(repairsOf)).toEqual(repairs);
});

test("node startup fails with advice if the NATS max_payload is too small", async () => {
  const { start } = await serverWith("max_payload: 1024");
  await expect(start("a")).rejects.toThrow(/up to 1024 bytes\. A node needs at least 2048\. .*max_payload/);
});
