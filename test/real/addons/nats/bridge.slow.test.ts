import { expect, test } from "vitest";
import { natsBus } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import {
  ask,
  cleanups,
  client,
  describeBridge,
  failureDetection,
  held,
  hold,
  log,
  methods,
  nodes,
  range,
  release,
  respond,
  Shop,
  server,
} from "./bridge-fixture.ts";

describeBridge(({ start, startShop }) => {
  test("the bridge relays another node's answer after acceptMs", async () => {
    const [{ bridge, node }, other] = [await start(), await start()];
    other.node.serve(Shop);
    await bridge.expose(Shop, { methods });
    const slow = ask("shop.hold");
    await eventually(() => held.length === 1);
    const { pid } = node.spawn(() => {});
    const drained = node.drain({ acceptMs: 0, deadlineMs: 60_000 });
    await eventually(() =>
      other.node.call(pid, 0).then(
        () => false,
        ({ code }) => code === "NODE_DOWN",
      ),
    );
    release();
    expect(await slow).toBeNull();
    await drained;
    expect(log).toEqual([]);
  });

  test("a feed delivers its queued messages after acceptMs", async () => {
    const { bridge, connection, node } = await start();
    const got: unknown[] = [];
    await bridge.feed("orders", "orders", (index) => got.push(index));
    for (const index of range(1_000)) connection.publish("orders", String(index));
    await node.drain({ acceptMs: 0 });
    expect(got).toEqual(range(1_000));
  });

  test("a close loses nothing while the event loop is blocked (guarantees B7, B10)", async () => {
    await using proxy = await TcpProxy.start(server.port);
    const { bridge, intake } = await startShop({ port: proxy.port });
    const got: unknown[] = [];
    const feed = await bridge.feed("orders", "orders", (index) => got.push(index));
    proxy.holdReplies();
    client.publish("orders", "1");
    const reply = ask("shop.large", "1");
    await client.flush();
    const closed = Promise.all([intake.close(), feed.close()]);
    await new Promise(setImmediate);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100);
    proxy.heal();
    await closed;
    expect(got).toEqual([1]);
    expect(await reply).toBe("x");
  });

  test.each([
    ["bridge", "app", "app"],
    ["bus", "app", "app"],
    ["machine", "app", "app"],
    ["bus", "inboxless", "inboxless"],
    ["bus", "inboxless", "app"],
    ["bus", "app", "mute"],
  ])(
    "a feed is whole and repeats nothing if its reader's %s stalls, as %s and %s (guarantee B10)",
    async (part, user, standbyUser) => {
      await using proxy = await TcpProxy.start(server.port);
      const bus = natsBus({ servers: `127.0.0.1:${part === "bridge" ? server.port : proxy.port}` });
      const port = part === "bus" ? server.port : proxy.port;
      const reader = await start({ user, port, node: { name: "a", bus, failureDetection } });
      const standby = await start({ user: standbyUser, node: { name: "b", failureDetection } });
      const got: number[] = [];
      const collect = (index: unknown) => index !== undefined && got.push(Number(index));
      const intake = await reader.bridge.feed("orders", "orders", collect);
      await standby.bridge.feed("orders", "orders", (index) => collect(index) || void hold());
      expect.soft(log.join().includes("_INBOX.rollcall-feed.*")).toBe(user !== "app");
      // A monitoring subscriber turns "no responders" into silence.
      if (user !== standbyUser) await respond("_INBOX.>", () => {});
      proxy.stall();
      await eventually(() => {
        client.publish("orders");
        return held.length > 0;
      });
      for (const index of range(100)) client.publish("orders", String(index));
      await eventually(() => got.length >= 100);
      proxy.heal();
      await reader.connection.flush();
      await intake.close();
      expect(got.toSorted((left, right) => left - right)).toEqual(range(100));
    },
  );

  test("a feed needs one free subscription, on a standby too (guarantee B13)", async () => {
    await using small = await NatsServer.start({ config: "max_subscriptions: 1" });
    const { bridge, connection } = await start({ port: small.port });
    const alone = await bridge.feed("alone", "news", hold);
    connection.publish("news");
    await eventually(() => held.length === 1);
    await (await start()).bridge.feed("orders", "orders", hold);
    await expect(bridge.feed("orders", "orders", hold)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
    await Promise.race([alone.close(), connection.close()]);
  });

  test("a new node gets a whole feed after two readers froze (guarantee B10)", async () => {
    await using first = await TcpProxy.start(server.port);
    await using second = await TcpProxy.start(server.port);
    for (const proxy of [first, second, undefined]) {
      // With a bus of its own, a node has seen no earlier reader.
      const own = await NatsServer.start();
      cleanups.push(async () => own[Symbol.asyncDispose]());
      const bus = natsBus({ servers: own.url });
      nodes.length = 0;
      const { bridge } = await start({ port: (proxy ?? server).port, node: { bus } });
      await bridge.feed("orders", "orders", hold);
      proxy?.stall();
    }
    for (const _ of range(100)) client.publish("orders");
    await eventually(() => held.length === 100);
  });

  test("a node that starts in a split repeats nothing after an earlier takeover (guarantee B10)", async () => {
    await using proxy = await TcpProxy.start(server.port);
    await using otherSide = await NatsServer.start();
    const got: unknown[] = [];
    const collect = (index: unknown) => got.push(index);
    const lost = await start({ port: proxy.port });
    await lost.bridge.feed("orders", "orders", collect);
    const first = await (await start()).bridge.feed("orders", "orders", collect);
    proxy.stall();
    await eventually(() => {
      client.publish("orders");
      return got.length > 0;
    });
    proxy.cut();
    nodes.length = 0;
    const { bridge } = await start({ node: { bus: natsBus({ servers: otherSide.url }) } });
    const second = await bridge.feed("orders", "orders", collect);
    for (const index of range(100)) client.publish("orders", String(index));
    await client.flush();
    await Promise.all([first.close(), second.close()]);
    expect(got.filter((index) => index !== undefined).sort()).toEqual(range(100).sort());
  });

  test("a reader that was blocked but not replaced loses nothing (guarantee B9)", async () => {
    const { bridge, connection } = await start({ limits: { pendingMessages: 10 } });
    const got: unknown[] = [];
    const intake = await bridge.feed("orders", "orders", (index) => got.push(index));
    for (const index of range(100)) connection.publish("orders", String(index));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3_100);
    await intake.close();
    expect(got).toEqual(range(100));
  });
});
