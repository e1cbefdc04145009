import { describe, expect, test } from "vitest";
import { type Bus, natsBus, startNode } from "../../../../src/index.ts";
import { incarnationOf } from "../../../../src/kernel/ids.ts";
import { type AdapterOptions, adapterOf, createEmitter } from "../../../../src/socket-io.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { fixturePerTest, receivedFrom, roundTrip, type TestServer, untilServersKnown } from "./fixture.ts";
import { Client, dropAndWait, gapAfterJoins, welcome } from "./recovery-fixture.ts";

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

/** An emitter behind a proxy. While `isDeaf`, it still sends, but receives nothing and so answers nothing. Nothing reaches `misses`. */
async function worker(...sites: TestServer[]) {
  const proxy = await fixture().proxy();
  const nats = natsBus({ servers: `nats://127.0.0.1:${proxy.port}` });
  const fault = { isDeaf: false, misses: undefined as TestServer | undefined };
  const bus: Bus = {
    kind: nats.kind,
    async connect(connection) {
      const opened = await nats.connect({
        ...connection,
        onMessage(subject, data) {
          if (!fault.isDeaf) connection.onMessage(subject, data);
        },
      });
      const publish = opened.publish.bind(opened);
      const isLost = (subject: string) =>
        fault.misses && subject.includes(`.${incarnationOf(fault.misses.node.id)}.`);
      opened.publish = (subject, data) => isLost(subject) || publish(subject, data);
      return opened;
    },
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
  test("a Socket.IO client recovers its session after a server shutdown, even if an emitter was killed", async () => {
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

  test("idle Socket.IO clients can still recover their sessions after a killed emitter has timed out", async () => {
    const peerTimeoutMs = 100;
    const [a, b] = await servers({ peerTimeoutMs });
    const [staying, moving] = [await clientOf(a), await clientOf(a)];
    await (await worker(a, b)).kill();
    // Nothing shows that the servers have given the emitter up, which they check every 100 ms.
    await pause(peerTimeoutMs + 300);
    expect([await staying.move(a), await moving.move(b)]).toEqual([true, true]);
  });

  test("a recovered Socket.IO client is disconnected if an emitter dies before its missed event can be delivered", async () => {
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

  test("Socket.IO clients that switch servers at different times while an emitter is unresponsive get all of its events", async () => {
    const [a, b] = await servers();
    const clients = [await clientOf(a), await clientOf(a), await clientOf(a)];
    const staying = await clientOf(a);
    const { emitter, fault } = await worker(a, b);
    fault.isDeaf = true;
    // The new server asks the emitter about the first client at once, and later about the other two in one request.
    for (const [index, client] of clients.entries()) {
      expect(await client.move(b)).toBe(true);
      emitter.emit("note", index);
      await eventually(() => staying.notes.includes(index));
    }
    fault.isDeaf = false;
    emitter.emit("note", "last");
    await eventually(() => clients.every(({ notes }) => notes.includes("last")));
    for (const { notes } of clients) expect(notes).toEqual([0, 1, 2, "last"]);
  });

  test("a Socket.IO client does not get delayed events that were emitted before it joined the room", async () => {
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

describe.concurrent("an operation that a moved session lacks", () => {
  test("when a long-disconnected Socket.IO emitter returns, only clients that missed its event are disconnected", async () => {
    const [first, second] = await servers();
    await clientOf(first);
    const { emitter, fault, kill, proxy } = await worker(first, second);
    // The emitter keeps its emits while a server does not answer.
    fault.misses = second;
    await kill();
    const options = { server: { connectionStateRecovery: {} } };
    const [a, b] = await Promise.all([fixture().site(options), fixture().site(options)]);
    for (const { io } of [a, b]) io.on("connection", welcome);
    await untilServersKnown([first, second, a, b]);
    const [staying, missing, other] = [await clientOf(a), await clientOf(a), await clientOf(a)];
    await gapAfterJoins();
    emitter.to([staying.id, missing.id]).emit("note", "before");
    expect([await missing.move(b), await other.move(b)]).toEqual([true, true]);
    proxy.heal();
    await eventually(() => staying.notes.length === 1 && missing.socket.disconnected);
    emitter.to("room").emit("note", "after");
    await eventually(() => other.notes.includes("after"));
    expect([await missing.connect(b), other.socket.connected]).toEqual([false, true]);
    expect(adapterOf(b.io).stats().refusedRecoveries).toEqual({ events: 1 });
  });

  test.for([
    ["an unreachable emitter's event", true],
    ["a dying emitter's disconnectSockets()", false],
  ] as const)(
    "a Socket.IO client that switched servers is disconnected if %s reaches only its old server",
    async ([, isAway]) => {
      const [a, b] = await servers();
      const [staying, missing, other] = [await clientOf(a), await clientOf(a), await clientOf(a)];
      const { emitter, fault, kill, proxy } = await worker(a, b);
      if (isAway) await kill();
      else fault.isDeaf = true;
      fault.misses = b;
      expect(await Promise.all([missing.move(b), other.move(b)])).toEqual([true, true]);
      proxy.heal();
      const target = emitter.to([staying.id, missing.id]);
      if (isAway) target.emit("note", "last");
      else target.disconnectSockets();
      await eventually(() => staying.notes.length === 1 || staying.socket.disconnected);
      // Not `kill()`: if only the old server has readmitted the emitter, it may take `deadAfterMs` to declare it down.
      proxy.cut();
      await eventually(() => missing.socket.disconnected);
      expect([await missing.connect(b), other.socket.connected]).toEqual([false, true]);
      expect(adapterOf(b.io).stats().refusedRecoveries).toEqual({ events: 1 });
    },
  );

  test("a Socket.IO client that switched servers is disconnected if a delayed socketsLeave() overtakes a room emit", async () => {
    const [a, b] = await servers();
    const client = await clientOf(a);
    const { emitter, proxy } = await worker(a, b);
    proxy.stall();
    emitter.to("room").emit("note", "the room closes");
    emitter.in("room").socketsLeave("room");
    expect(await client.move(b)).toBe(true);
    proxy.heal();
    await eventually(() => client.socket.disconnected);
    expect(await client.connect(b)).toBe(false);
  });
});

describe.concurrent("io.local emits while a client changes servers", () => {
  test.for([
    ["differing local emits from both servers arrive", ["old"], ["new"], ["old", "new"]],
    ["equal unlisted emits of both servers arrive", ["feed"], ["new", "feed"], ["feed", "new", "feed"]],
  ] as const)("while a Socket.IO client switches servers, %s", async ([, onOld, onNew, notes]) => {
    const [a, b] = await servers();
    const client = await clientOf(a);
    // The move waits for this sender.
    (await worker(a, b)).proxy.stall();
    const moved = client.move(b);
    await eventually(() => adapterOf(b.io).stats().sessions === 1);
    for (const note of onOld) a.io.local.emit("note", note);
    for (const note of onNew) b.io.local.emit("note", note);
    expect([await moved, client.notes]).toEqual([true, notes]);
  });
});

describe.concurrent("a sender whose buffer overflows", () => {
  const bufferBytes = 20_000;

  function overflow({ io }: TestServer): void {
    io.emit("ballast", "x".repeat(2 * bufferBytes));
    expect(adapterOf(io).stats().overflows).toBe(1);
  }

  test("Socket.IO session recovery works again once a client receives an event after a buffer overflow", async () => {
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

  test("after a buffer overflow, a Socket.IO client gets no room events from before it joined", async () => {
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
