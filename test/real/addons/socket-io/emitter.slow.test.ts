import { describe, expect, test } from "vitest";
import { InvalidArgumentError, TimeoutError } from "../../../../src/index.ts";
import { adapterOf, createEmitter } from "../../../../src/socket-io.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { fixturePerTest, next, range, receivedFrom } from "./fixture.ts";

const fixture = fixturePerTest();

describe.concurrent("an emitter", () => {
  test("a Socket.IO emitter targets the selected sockets, and keeps commands in order", async () => {
    const [a, b] = await fixture().pair();
    b.io.of("/orders");
    const [x, y] = [await fixture().guest(a, ["x"]), await fixture().guest(b, ["x", "y"])];
    const orders = await fixture().guest(b, [], "/orders");
    const { emitter } = await fixture().emitter();
    await emitter.flushed();
    emitter.of("orders").volatile.compress(false).emit("say", Buffer.of(1));
    emitter.to("x").except("y").emit("say", "except");
    emitter.in("y").socketsJoin("z");
    emitter.to("z").emit("say", "joined");
    emitter.socketsLeave(["z"]);
    emitter.to("z").emit("say", "left");
    await emitter.flushed();
    expect(await receivedFrom(a, x, y, orders)).toEqual([["except"], ["joined"], [Buffer.of(1)]]);
    emitter.in("y").disconnectSockets();
    await next(y.client, "disconnect");
    expect(x.socket.connected).toBe(true);
  });

  test("chained to() and except() calls on a Socket.IO emitter add to the earlier rooms", async () => {
    const site = await fixture().site();
    const rooms = [["x"], ["y"], ["x", "muted"], ["y", "banned"]];
    const guests = await Promise.all(rooms.map((joined) => fixture().guest(site, joined)));
    const { emitter } = await fixture().emitter();
    emitter.to("x").to("y").except("muted").except("banned").emit("say", "hello");
    await emitter.flushed();
    expect(await receivedFrom(site, ...guests)).toEqual([["hello"], ["hello"], [], []]);
  });

  test("of() on a Socket.IO emitter keeps the rooms that were selected before it", async () => {
    const site = await fixture().site();
    site.io.of("/orders");
    const guests = [
      await fixture().guest(site, ["x"], "/orders"),
      await fixture().guest(site, [], "/orders"),
    ];
    const { emitter } = await fixture().emitter();
    emitter.to("x").of("/orders").emit("say", "private");
    await emitter.flushed();
    expect(await receivedFrom(site, ...guests)).toEqual([["private"], []]);
  });

  test("a Socket.IO emitter's serverSideEmit() refuses reserved names, and passes an error to its callback after close()", async () => {
    await fixture().site();
    const { emitter } = await fixture().emitter();
    expect(() => emitter.serverSideEmit("connection", "no socket")).toThrow(InvalidArgumentError);
    await emitter.close();
    const error = await new Promise((resolve) => emitter.serverSideEmit("hello", resolve));
    expect(error).toMatchObject({ message: expect.stringContaining("closed") });
  });

  test("a Socket.IO emitter keeps its timeout when to() or except() is chained after timeout()", async () => {
    await fixture().guest(await fixture().site(), ["x"]);
    const { emitter } = await fixture().emitter();
    await emitter.flushed();
    for (const target of [emitter.timeout(10).to("x"), emitter.timeout(10).except("y")])
      await expect(target.emitWithAck("ignored")).rejects.toMatchObject({ code: "TIMEOUT", timeoutMs: 10 });
  });

  test("a Socket.IO emitter sends all queued events when its node drains", async () => {
    const guest = await fixture().guest(await fixture().site());
    const burst = async (ending: "drain" | "stop") => {
      const { emitter, errors, node } = await fixture().emitter();
      for (const _ of range(60)) emitter.emit("say", "x".repeat(100_000));
      await node[ending]();
      return String(errors);
    };
    expect(await burst("drain")).toBe("");
    await eventually(() => guest.heard.length === 60);
    expect(await burst("stop")).toContain("stopped before all emits were sent");
  });

  test("a draining node waits until its Socket.IO emitter has sent a large backlog over a slow link", async () => {
    const guest = await fixture().guest(await fixture().site());
    const proxy = await fixture().proxy();
    const [node, errors] = [await fixture().node({ busPort: proxy.port }), [] as unknown[]];
    const emitter = createEmitter(node, { onError: (error) => errors.push(error) });
    await eventually(() => emitter.socketCount() === 1);
    proxy.limitUpload(1_000_000);
    for (const _ of range(110)) emitter.emit("say", "x".repeat(100_000));
    await node.drain({ deadlineMs: WAIT_TIMEOUT_MS });
    expect(errors).toEqual([]);
    await eventually(() => guest.heard.length === 110);
  });

  test("a Socket.IO emitter receives acknowledgements without counting as a server", async () => {
    const site = await fixture().site();
    const { id } = (await fixture().guest(site, ["x"])).socket;
    site.io.on("double", (value, answer) => answer(2 * value));
    const { emitter } = await fixture().emitter();
    await emitter.flushed();
    expect([emitter.socketCount(), emitter.roomCounts().get("x")]).toEqual([1, 1]);
    expect(await emitter.emitWithAck("ask")).toEqual([id]);
    expect(await emitter.in("x").fetchSockets()).toMatchObject([{ id, rooms: [id, "x"] }]);
    const answers = new Promise((resolve) =>
      emitter.serverSideEmit("double", 2, (...result: unknown[]) => resolve(result)),
    );
    expect(await answers).toEqual([null, [4]]);
    await expect(emitter.timeout(10).emitWithAck("ignored")).rejects.toThrow(TimeoutError);
    expect(await adapterOf(site.io).serverCount()).toBe(1);
    expect(await site.io.serverSideEmitWithAck("anybody")).toEqual([]);
  });

  test("a Socket.IO emitter delivers emits made just before node.stop()", async () => {
    const guest = await fixture().guest(await fixture().site(), ["x"]);
    const { emitter, node } = await fixture().emitter();
    for (const index of range(50)) emitter.to("x").emit("say", index);
    await node.stop();
    await eventually(() => guest.heard.length >= 50);
    expect(guest.heard).toEqual(range(50));
  });

  test("a Socket.IO emitter reports invalid values, missing servers and use after close", async () => {
    const { emitter, errors } = await fixture().emitter();
    expect(() => emitter.emit("disconnect")).toThrow(InvalidArgumentError);
    expect(() => emitter.emit("say", () => undefined)).toThrow("emitWithAck");
    emitter.emit("say", 1n);
    await emitter.close();
    emitter.emit("say", 1);
    expect(errors.map(String)).toEqual([
      expect.stringContaining("BigInt"),
      expect.stringContaining("knows no Socket.IO server"),
      expect.stringContaining("closed"),
    ]);
  });
});
