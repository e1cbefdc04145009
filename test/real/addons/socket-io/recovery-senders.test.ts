import { describe, expect, test } from "vitest";
import { type Bus, natsBus, startNode } from "../../../../src/index.ts";
import { type AdapterOptions, adapterOf, createEmitter } from "../../../../src/socket-io.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { fixturePerTest, receivedFrom, roundTrip, type TestServer } from "./fixture.ts";
import { Client, dropAndWait, welcome } from "./recovery-fixture.ts";

const fixture = fixturePerTest();

/** Two servers with recovery, which soon notice a node that has lost the bus. */
async function servers(adapter: AdapterOptions = {}): Promise<[TestServer, TestServer]> {
  const failureDetection = { disconnectGraceMs: 200 };
  const sites = await fixture().pair({ adapter, failureDetection, server: { connectionStateRecovery: {} } });
  for (const { io } of sites) io.on("connection", welcome);
  return sites;
}

async function clientOf(site: TestServer): Promise<Client> {
  const client = new Client("/");
  fixture().own({ [Symbol.asyncDispose]: async () => void client.socket.close() });
  await client.connect(site);
  await roundTrip(site);
  return client;
}

/** An emitter behind a proxy. While `isDeaf`, it still sends, but receives nothing and so answers nothing. */
async function worker(...sites: TestServer[]) {
  const proxy = await fixture().proxy();
  const nats = natsBus({ servers: `nats://127.0.0.1:${proxy.port}` });
  const fault = { isDeaf: false };
  const bus: Bus = {
    kind: nats.kind,
    connect: (connection) =>
      nats.connect({
        ...connection,
        onMessage(subject, data) {
          if (!fault.isDeaf) connection.onMessage(subject, data);
        },
      }),
  };
  const failureDetection = { discoveryMs: 20, deadAfterMs: WAIT_TIMEOUT_MS, busGraceMs: WAIT_TIMEOUT_MS };
  const node = await startNode({ cluster: fixture().cluster, bus, failureDetection });
  fixture().own({ [Symbol.asyncDispose]: () => node.stop() });
  const untilMembers = (count: number): Promise<void> =>
    eventually(() => sites.every((site) => site.node.groups.members("socket.io:default").length === count));
  await eventually(() => node.groups.members("socket.io:default").length === sites.length);
  const emitter = createEmitter(node, { onError: () => undefined });
  await untilMembers(sites.length + 1);
  await eventually(() => emitter.socketCount("room") > 0);
  await emitter.flushed();
  const kill = async (): Promise<void> => {
    proxy.cut();
    await untilMembers(sites.length);
  };
  return { emitter, fault, kill, proxy };
}

describe.concurrent("a sender that dies or stalls", () => {
  test("a killed emitter does not keep Socket.IO clients from recovering across a deploy", async () => {
    const [a, b] = await servers();
    const client = await clientOf(a);
    const { emitter, kill } = await worker(a, b);
    await dropAndWait(client, a);
    emitter.to("room").emit("note", "its last emit");
    await emitter.flushed();
    await kill();
    await a.io.close();
    expect(await client.connect(b)).toBe(true);
    expect(client.notes).toEqual(["its last emit"]);
  });

  test("quiet Socket.IO clients still recover after peerTimeoutMs has passed for a killed emitter", async () => {
    const peerTimeoutMs = 100;
    const [a, b] = await servers({ peerTimeoutMs });
    const [staying, moving] = [await clientOf(a), await clientOf(a)];
    await (await worker(a, b)).kill();
    // Nothing shows that the servers have given the emitter up, which they check every 100 ms.
    await pause(peerTimeoutMs + 300);
    expect([await staying.move(a), await moving.move(b)]).toEqual([true, true]);
  });

  test("a recovered Socket.IO client is disconnected if a sender dies while its event is withheld", async () => {
    const [a, b] = await servers();
    const [moving, resident] = [await clientOf(a), await clientOf(b)];
    const { emitter, fault, kill } = await worker(a, b);
    fault.isDeaf = true;
    expect(await moving.move(b)).toBe(true);
    emitter.emit("note", "withheld");
    await eventually(() => resident.notes.length === 1);
    await kill();
    await eventually(() => moving.socket.disconnected);
    expect([await moving.connect(b), moving.notes, resident.socket.connected]).toEqual([false, [], true]);
    expect(adapterOf(b.io).stats().refusedRecoveries).toEqual({ events: 1 });
  });

  test("a stalled sender's late events skip a Socket.IO client that joined their room afterwards", async () => {
    const [a, b] = await servers();
    const client = await clientOf(a);
    const { emitter, proxy } = await worker(a, b);
    proxy.stall();
    emitter.to("staff").emit("note", "before the join");
    emitter.to("room").emit("note", "as a member");
    expect(await client.move(b)).toBe(true);
    b.io.in(client.id).socketsJoin("staff");
    proxy.heal();
    await eventually(() => client.notes.includes("as a member"));
    expect(client.notes).toEqual(["as a member"]);
  });
});

describe.concurrent("a sender whose buffer overflows", () => {
  const bufferBytes = 20_000;

  function overflow({ io }: TestServer): void {
    io.emit("ballast", "x".repeat(2 * bufferBytes));
    expect(adapterOf(io).stats().overflows).toBe(1);
  }

  test("a Socket.IO client recovers again once it has had an event after a buffer overflow", async () => {
    const [a, b] = await servers({ bufferBytes });
    const [staying, moving] = [await clientOf(a), await clientOf(a)];
    overflow(b);
    b.io.emit("note", "after the overflow");
    await eventually(() => staying.notes.length + moving.notes.length === 2);
    for (const client of [staying, moving]) await dropAndWait(client, a);
    b.io.emit("note", "missed");
    await roundTrip(b);
    expect([await staying.connect(a), await moving.connect(b)]).toEqual([true, true]);
    for (const { notes } of [staying, moving]) expect(notes).toEqual(["after the overflow", "missed"]);
  });

  test("a buffer overflow does not bring a Socket.IO client events from before its join", async () => {
    const [a, b] = await fixture().pair({}, { adapter: { bufferBytes } });
    a.io.to("staff").emit("say", "before the join");
    await roundTrip(a);
    const newcomer = await fixture().guest(b, ["staff"]);
    overflow(b);
    await roundTrip(b);
    a.io.to("staff").emit("say", "after the join");
    expect(await receivedFrom(a, newcomer)).toEqual([["after the join"]]);
  });
});
