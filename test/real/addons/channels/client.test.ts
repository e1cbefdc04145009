import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ChannelsStage, type StagedServer } from "../../../support/channels-stage.ts";
import { eventually } from "../../../support/eventually.ts";
import {
  JoinedChannel,
  PhoenixClient,
  type PhoenixTransport,
  PresenceView,
} from "../../../support/phoenix-client.ts";

const options = {
  // So that who polls no more is soon known to be gone.
  limits: { pollMs: 1_500 },
};

let stage: ChannelsStage;
let first: StagedServer;
let second: StagedServer;

beforeEach(async () => {
  stage = await ChannelsStage.open();
  first = await stage.start(options);
  second = await stage.start(options);
});

afterEach(async () => {
  await stage[Symbol.asyncDispose]();
});

const TRANSPORTS: readonly PhoenixTransport[] = ["websocket", "longpoll"];

describe.each(TRANSPORTS)("the npm client, by %s, on two nodes", (transport) => {
  test(`by ${transport} the npm client joins, pushes and is answered, hears broadcasts of the other node, leaves`, async () => {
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
    // The sender before its answer; the other soon, though it was let in only just now.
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

  test(`by ${transport} the npm client is told why it is refused`, async () => {
    using client = new PhoenixClient(first.url, transport);
    await expect(client.join("hall:1")).rejects.toThrow('{"reason":"unmatched topic"}');
    await expect(client.join("room:1", { refused: "full" })).rejects.toThrow('{"reason":"refused"}');
  });

  test(`by ${transport} a handler that throws fails only its event`, async () => {
    using client = new PhoenixClient(first.url, transport);
    const ann = await client.join("room:1");
    expect(await ann.push("crash")).toEqual({ status: "error", response: { outcome: "unknown" } });
    expect(await ann.push("echo")).toMatchObject({ status: "ok" });
    expect([ann.joins, ann.errors, first.app.stats().errors]).toEqual([1, 0, 1]);
    expect(first.complaints).toEqual(["A handler threw an error.: crashed on purpose"]);
  });

  test(`by ${transport} the npm client may join a topic by a second channel: the first is closed`, async () => {
    using client = new PhoenixClient(first.url, transport);
    const one = await client.join("room:1");
    const two = await client.join("room:1");
    await eventually(() => one.closes === 1);
    expect(await two.push("echo", { n: 2 })).toMatchObject({ status: "ok" });
    expect(first.app.stats().channels).toBe(1);
  });

  test(`by ${transport} the npm client sees who is there: those who came before, who come, change and go`, async () => {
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
    // By another tab.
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

  test(`by ${transport} the npm client sees who is there, be it thousands`, async () => {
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
