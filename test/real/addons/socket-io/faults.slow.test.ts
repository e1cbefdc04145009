import { describe, expect, test } from "vitest";
import { LimitExceededError } from "../../../../src/index.ts";
import { adapterOf, createEmitter } from "../../../../src/socket-io.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import {
  fixturePerTest,
  range,
  receivedFrom,
  roundTrip,
  type TestServer,
  type TestServerOptions,
  untilServersKnown,
} from "./fixture.ts";
import { gapAfterJoins } from "./recovery-fixture.ts";

const fixture = fixturePerTest();

const GRACE = {
  shorter: {},
  longer: { busGraceMs: 300, disconnectGraceMs: 200 },
} as const;

const isAlone = ({ io }: TestServer): boolean => adapterOf(io).stats().servers === 0;

/** Starts a sender, and a client whose server is cut off from the bus until `heal()`. */
async function cutOff(adapter: NonNullable<TestServerOptions["adapter"]>, before: readonly string[] = []) {
  const proxy = await fixture().proxy();
  const failureDetection = GRACE.longer;
  const [a, b] = await fixture().pair(
    { adapter, failureDetection },
    { busPort: proxy.port, failureDetection },
  );
  const guest = await fixture().guest(b);
  for (const text of before) a.io.emit("say", text);
  await eventually(() => guest.heard.length === before.length);
  proxy.cut();
  await eventually(() => isAlone(a));
  const heal = async (): Promise<void> => {
    proxy.heal();
    await untilServersKnown([a, b]);
  };
  return { a, guest, heal, proxy };
}

describe.concurrent("faults", () => {
  test("pending Socket.IO requests settle when a server is killed", async () => {
    const [a, b] = await fixture().pair({ failureDetection: { disconnectGraceMs: 750 } }, {});
    const survivor = await fixture().guest(b);
    b.io.on("ask", (answer) => answer("b"));
    const program = programOf(new URL("faults-server.ts", import.meta.url));
    const victim = fixture().own(new OsProcess([program, fixture().cluster, `${fixture().natsPort}`]));
    await victim.says(/^\d+\n/m);
    fixture().client(Number(victim.lines[0]));
    await eventually(() => adapterOf(a.io).socketCount() === 2);
    const [lost = expect.unreachable()] = await a.io.except(survivor.socket.id).fetchSockets();
    victim.signal("SIGSTOP");
    const sockets = a.io.timeout(WAIT_TIMEOUT_MS).fetchSockets();
    const acks = a.io
      .timeout(5_000)
      .emitWithAck("ask")
      .catch((error) => error);
    const answers = a.io.serverSideEmitWithAck("ask").catch((error) => error);
    const single = lost.timeout(2_000).emitWithAck("ask").catch(String);
    await victim.kill();
    expect((await sockets).map(({ id }) => id)).toEqual([survivor.socket.id]);
    expect([await acks, await answers]).toMatchObject([
      { responses: [survivor.socket.id] },
      { responses: ["b"] },
    ]);
    expect(await a.io.timeout(WAIT_TIMEOUT_MS).emitWithAck("ask")).toEqual([survivor.socket.id]);
    expect(adapterOf(a.io).socketCount()).toBe(1);
    expect(await single).toContain("timed out");
  });

  test.for(["shorter", "longer"] as const)(
    "no Socket.IO emit is lost during a NATS outage %s than the failure detector's grace period",
    async (length) => {
      const nats = fixture().own(await NatsServer.start());
      const [a, b] = await fixture().pair({ busPort: nats.port, failureDetection: GRACE[length] });
      const [near, far] = [await fixture().guest(a, ["x"]), await fixture().guest(b, ["x"])];
      const late = await fixture().guest(b);
      let sent = 0;
      const emit = (): void => range(100).forEach(() => void a.io.to("x").emit("say", sent++));
      emit();
      await eventually(() => far.heard.length > 0);
      // The paused NATS server receives these emits and never forwards them.
      nats.signal("SIGSTOP");
      emit();
      await eventually(() => near.heard.length === sent);
      await nats.kill();
      if (length === "longer") await eventually(() => isAlone(a) && isAlone(b));
      emit();
      late.socket.join("y");
      a.io.to("y").emit("say", "joined meanwhile");
      await eventually(() => near.heard.length === sent);
      await nats.run();
      emit();
      await eventually(() => far.heard.length >= sent && late.heard.length > 0);
      expect(await receivedFrom(a, far, late)).toEqual([range(sent), ["joined meanwhile"]]);
      expect([...a.errors, ...b.errors]).toEqual([]);
    },
  );

  test("Socket.IO emits are neither lost nor duplicated when bus connections drop", async () => {
    const [left, right] = [await fixture().proxy(), await fixture().proxy()];
    const [a, b] = await fixture().pair({ busPort: left.port }, { busPort: right.port });
    const guest = await fixture().guest(b);
    let sent = 0;
    for (const proxy of [left, right]) {
      const { connections } = proxy;
      proxy.stall();
      for (const _ of range(100)) a.io.emit("say", sent++);
      await eventually(() => adapterOf(a.io).stats().bufferedBytes > 0);
      await guest.socket.emitWithAck("ask");
      proxy.cut();
      proxy.heal();
      await eventually(() => proxy.connections > connections && guest.heard.length >= sent);
    }
    expect(await receivedFrom(a, guest)).toEqual([range(sent)]);
  });

  test("volatile Socket.IO emits are not buffered for unreachable servers", async () => {
    const { a, guest, heal } = await cutOff({});
    a.io.volatile.emit("say", "volatile");
    a.io.emit("say", "kept");
    await heal();
    expect(await receivedFrom(a, guest)).toEqual([["kept"]]);
  });

  test("a Socket.IO emitWithAck() is buffered for an unreachable server and delivered when it returns", async () => {
    const { a, guest, heal } = await cutOff({});
    expect(await a.io.timeout(WAIT_TIMEOUT_MS).emitWithAck("say", "asked")).toEqual([]);
    await heal();
    expect((await receivedFrom(a, guest)).flat()[0]).toBe("asked");
  });

  test("a Socket.IO emitWithAck() fails on a server that is off the bus", async () => {
    const proxy = await fixture().proxy();
    const [a, b] = await fixture().pair({ busPort: proxy.port, failureDetection: GRACE.longer }, {});
    await fixture().guest(b);
    await eventually(() => adapterOf(a.io).socketCount() === 1);
    proxy.cut();
    await eventually(() => isAlone(a));
    await expect(a.io.timeout(200).emitWithAck("ask")).rejects.toThrow("timed out");
    proxy.heal();
    await untilServersKnown([a, b]);
  });

  test("socketsJoin() and socketsLeave() are buffered for an unreachable Socket.IO server and applied when it returns", async () => {
    const { a, guest, heal } = await cutOff({});
    a.io.socketsJoin(["x", "y"]);
    a.io.socketsLeave("y");
    await heal();
    await roundTrip(a);
    expect([...guest.socket.rooms]).toEqual([guest.socket.id, "x"]);
  });

  test("serverSideEmit() is buffered for an unreachable Socket.IO server and delivered when it returns", async () => {
    const { a, guest, heal } = await cutOff({});
    const received: unknown[] = [];
    guest.socket.nsp.on("tell", (value) => received.push(value));
    a.io.serverSideEmit("tell", "during the outage");
    await heal();
    await roundTrip(a);
    expect(received).toEqual(["during the outage"]);
  });

  test("a closing Socket.IO server reports an error if another server is unreachable", async () => {
    const { a } = await cutOff({});
    a.io.emit("say", "lost");
    await a.io.close();
    expect(String(a.errors)).toContain("may have missed emits");
  });

  test.for(["drain", "stop"] as const)(
    "node.%s() reports the Socket.IO emits that an unreachable server lacks",
    async (end) => {
      const { a } = await cutOff({});
      a.io.emit("say", "lost");
      await a.node[end]();
      expect(String(a.errors)).toContain("may have missed emits");
    },
  );

  test("a Socket.IO emitter reports its emits if its node drains without the bus", async () => {
    await fixture().guest(await fixture().site());
    const proxy = await fixture().proxy();
    const [node, errors] = [await fixture().node({ busPort: proxy.port }), [] as unknown[]];
    const emitter = createEmitter(node, { onError: (error) => errors.push(error) });
    await eventually(() => emitter.socketCount() === 1);
    proxy.cut();
    emitter.emit("say", "lost");
    await node.drain({ deadlineMs: 2_000 });
    expect(String(errors)).toContain("may have missed emits");
  });

  test("a Socket.IO server reports once that it learned of joins after it had dropped its kept emits", async () => {
    const { a, guest, heal } = await cutOff({ bufferBytes: 800_000 });
    for (const room of ["x", "y"]) await guest.socket.join(room);
    await gapAfterJoins();
    a.io.to("x").emit("say", "lost");
    for (const index of range(300)) a.io.to("empty").emit("say", index);
    await heal();
    expect(await receivedFrom(a, guest)).toEqual([[]]);
    expect(a.errors.map(String)).toEqual([expect.stringContaining("learned of its rooms too late")]);
  });

  test("a Socket.IO server that starts during another's outage reports the emits it no longer has", async () => {
    const { a, guest, proxy } = await cutOff({});
    const c = await fixture().site({ adapter: { bufferBytes: 800_000 } });
    await untilServersKnown([a, c]);
    for (const index of range(300)) c.io.emit("say", index);
    proxy.heal();
    await untilServersKnown([a, c], 3);
    expect((await receivedFrom(c, guest)).flat()).not.toContain(0);
    expect(c.errors.map(String)).toEqual([expect.stringContaining("learned of its rooms too late")]);
    expect(a.errors).toEqual([]);
  });

  test("the Socket.IO adapter reports a buffer overflow, and resumes delivery", async () => {
    const bufferBytes = 20_000;
    const { a, guest, heal } = await cutOff({ bufferBytes });
    for (const index of range(500)) a.io.emit("say", index);
    expect(adapterOf(a.io).stats().bufferedBytes).toBeLessThanOrEqual(bufferBytes);
    expect(a.errors[0]).toBeInstanceOf(LimitExceededError);
    expect(adapterOf(a.io).stats().overflows).toBe(a.errors.length);
    await heal();
    a.io.emit("say", 500);
    await receivedFrom(a, guest);
    expect(guest.heard.length).toBeLessThan(500);
    expect(guest.heard).toEqual(range(501).slice(-guest.heard.length));
  });

  test("a Socket.IO buffer overflow discards only the emits for the server with the largest backlog", async () => {
    const [a, b, c] = await fixture().trio({ adapter: { bufferBytes: 20_000 } });
    const guests = [await fixture().guest(b, ["small"]), await fixture().guest(c, ["large"])];
    // Neither emit can be acknowledged within this tick, so together they exceed the limit.
    a.io.to("large").emit("say", "x".repeat(15_000));
    a.io.to("small").emit("say", "x".repeat(8_000));
    const heard = await receivedFrom(a, ...guests);
    expect(heard.map(({ length }) => length)).toEqual([1, 0]);
    expect(a.errors).toEqual([expect.any(LimitExceededError)]);
  });

  test("a Socket.IO server gets emits again after being unreachable for longer than the peer timeout", async () => {
    const { a, guest, heal } = await cutOff({ peerTimeoutMs: 200 }, ["before"]);
    a.io.emit("say", "may be lost");
    await eventually(() => adapterOf(a.io).stats().bufferedBytes === 0);
    await heal();
    await roundTrip(a);
    a.io.to(guest.socket.id).emit("say", "back");
    await receivedFrom(a, guest);
    expect(guest.heard.filter((text) => text !== "may be lost")).toEqual(["before", "back"]);
    expect(a.errors).toMatchObject([{ code: "LIMIT_EXCEEDED", limit: "peerTimeoutMs" }]);
    expect(adapterOf(a.io).socketCount()).toBe(1);
  });
});

test("a Socket.IO emitter that blocks before its node stops reports no unreachable server", async () => {
  const guest = await fixture().guest(await fixture().site());
  const [node, errors] = [await fixture().node(), [] as unknown[]];
  const emitter = createEmitter(node, { onError: (error) => errors.push(error) });
  await eventually(() => emitter.socketCount() === 1);
  emitter.emit("say", "last");
  await new Promise(setImmediate);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700);
  await node.stop();
  await eventually(() => guest.heard.length === 1);
  expect(errors).toEqual([]);
});

test("a closing Socket.IO emitter delivers what its onError emits", async () => {
  const { a } = await cutOff({});
  const guest = await fixture().guest(a);
  const proxy = await fixture().proxy();
  await fixture().site({ busPort: proxy.port, failureDetection: GRACE.longer });
  const node = await fixture().node({ failureDetection: GRACE.longer });
  const emitter = createEmitter(node, { onError: () => emitter.emit("say", "alert") });
  await emitter.flushed();
  proxy.cut();
  await eventually(() => node.nodes().length === 2);
  emitter.emit("say", "first");
  await emitter.close();
  await eventually(() => guest.heard.length === 2);
});

test("an onError that emits does not call itself for ever when its node stops", async () => {
  await fixture().guest(await fixture().site());
  const proxy = await fixture().proxy();
  const node = await fixture().node({ busPort: proxy.port });
  let calls = 0;
  const emitter = createEmitter(node, { onError: () => ++calls < 100 && emitter.emit("say", "alert") });
  await eventually(() => emitter.socketCount() === 1);
  proxy.cut();
  emitter.emit("say", "lost");
  await node.drain({ deadlineMs: 2_000 });
  expect(calls).toBe(2);
});
