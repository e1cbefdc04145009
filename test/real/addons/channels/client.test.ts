import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ChannelsFixture, type ChannelsNode } from "../../../support/channels/channels-fixture.ts";
import {
  JoinedChannel,
  PhoenixClient,
  type PhoenixTransport,
  PresenceView,
} from "../../../support/channels/phoenix-client.ts";
import { eventually } from "../../../support/eventually.ts";

const options = {
  // A short poll timeout, so that a client that stops polling is soon detected.
  limits: { pollMs: 1_500 },
};

let fixture: ChannelsFixture;
let first: ChannelsNode;
let second: ChannelsNode;

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
  first = await fixture.start(options);
  second = await fixture.start(options);
});

afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

const TRANSPORTS: readonly PhoenixTransport[] = ["websocket", "longpoll"];

describe.each(TRANSPORTS)("the phoenix client over %s, on two nodes", (transport) => {
  test(`over ${transport}, the phoenix client joins, pushes, receives another node's broadcasts, and leaves`, async () => {
    using here = new PhoenixClient(first.url, transport);
    using there = new PhoenixClient(second.url, transport);
    const ann = await here.join("room:1");
    const bob = await there.join("room:1");
    expect(await ann.push("echo", { text: "hi" })).toEqual({
      status: "ok",
      response: { value: { text: "hi" } },
    });
    expect(await ann.push("refuse")).toEqual({
      status: "error",
      response: { outcome: "unknown", code: "REFUSED", message: "no" },
    });
    await ann.push("shout", { n: 1 });
    const shouted = { event: "shouted", payload: { n: 1 } };
    // The sender gets the broadcast before its reply. The other client gets it soon after, although it has only just
    // joined.
    expect(ann.events).toEqual([shouted]);
    await eventually(() => bob.events.length === 1);
    await bob.push("echo");
    expect(bob.events).toEqual([shouted]);
    await ann.leave();
    await eventually(() => first.app.stats().channels === 0);
    expect(ann.closes).toBe(1);
    await bob.push("shout", { n: 3 });
    expect(ann.events).toHaveLength(1);
  });

  test(`over ${transport}, the phoenix client receives the reason for a refused join`, async () => {
    using client = new PhoenixClient(first.url, transport);
    await expect(client.join("hall:1")).rejects.toThrow('{"reason":"unmatched topic"}');
    await expect(client.join("room:1", { refused: "full" })).rejects.toThrow('{"reason":"refused"}');
  });

  test(`over ${transport}, a channel handler that throws fails only its own event`, async () => {
    using client = new PhoenixClient(first.url, transport);
    const ann = await client.join("room:1");
    expect(await ann.push("crash")).toEqual({ status: "error", response: { outcome: "unknown" } });
    expect(await ann.push("echo")).toMatchObject({ status: "ok" });
    expect([ann.joins, ann.errors, first.app.stats().errors]).toEqual([1, 0, 1]);
    expect(first.problems).toEqual(["A handler threw an error.: crashed on purpose"]);
  });

  test(`over ${transport}, a Phoenix client that joins a topic twice has its first channel closed`, async () => {
    using client = new PhoenixClient(first.url, transport);
    const one = await client.join("room:1");
    const two = await client.join("room:1");
    await eventually(() => one.closes === 1);
    expect(await two.push("echo", { n: 2 })).toMatchObject({ status: "ok" });
    expect(first.app.stats().channels).toBe(1);
  });

  test(`over ${transport}, the phoenix client sees initial presence, joins, updates and leaves`, async () => {
    using here = new PhoenixClient(first.url, transport);
    using there = new PhoenixClient(second.url, transport, { params: { user: "bob" } });
    const ann = here.socket.channel("lobby", { as: "on" });
    const annSees = new PresenceView(ann);
    ann.join();
    await eventually(() => Object.keys(annSees.shown).length === 1);
    const bob = there.socket.channel("lobby", { as: "on" });
    const bobSees = new PresenceView(bob);
    bob.join();
    await eventually(
      () => Object.keys(annSees.shown).length === 2 && Object.keys(bobSees.shown).length === 2,
    );
    bob.push("become", { as: "away" });
    await eventually(() => annSees.shown["bob"]?.[0] === "away");
    expect(annSees.shown).toEqual({ ann: ["on"], bob: ["away"] });
    // The same user connects from another tab.
    using tab = new PhoenixClient(first.url, transport, { params: { user: "bob" } });
    tab.socket.channel("lobby", { as: "tab" }).join();
    await eventually(() => annSees.shown["bob"]?.length === 2);
    bob.leave();
    await eventually(() => annSees.shown["bob"]?.length === 1);
    expect(annSees.shown).toEqual({ ann: ["on"], bob: ["tab"] });
    tab.socket.disconnect();
    await eventually(() => annSees.shown["bob"] === undefined);
    // An update is a join and a leave of one key, in this order.
    expect(annSees.log).toEqual([
      "ann came",
      "bob came",
      "bob came again",
      "bob left once",
      "bob came again",
      "bob left once",
      "bob left",
    ]);
    expect(bobSees.log.slice(0, 2).sort()).toEqual(["ann came", "bob came"]);
  });

  test(`over ${transport}, the phoenix client receives presence lists with thousands of entries`, async () => {
    for (let at = 0; at < 2_000; at += 1) {
      const meta = { as: at, name: `visitor ${at}`, text: "x".repeat(100) };
      first.presence.track(first.node.spawn(), "lobby", `key ${at}`, meta);
    }
    await first.node.settled();
    using client = new PhoenixClient(second.url, transport);
    const channel = client.socket.channel("lobby", {});
    const view = new PresenceView(channel);
    await new JoinedChannel(channel).whenJoined();
    await eventually(() => Object.keys(view.shown).length === 2_001);
    expect(view.shown["key 1999"]).toEqual([1_999]);
    expect(client.closed).toEqual([]);
  });
});
