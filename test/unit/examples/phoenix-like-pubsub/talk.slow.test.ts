import { beforeEach, expect, test } from "vitest";
import { ALLOWANCES, addTalk, EMOJI, TALK } from "../../../../examples/phoenix-like-pubsub/talk.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { type Served, serveWithoutSockets } from "../../../support/channels/channels-connection.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const ANN = { name: "Ann", rating: null };
const ACTIONS = [
  ["rate", { rating: 3 }],
  ["rename", { name: "Anna" }],
  ["emoji", { emoji: EMOJI[1] }],
] as const;

let shells: Shells;
let node: ClusterNode;
let served: Served;
let nowMs: number;

beforeEach(async () => {
  shells = new Shells("talk");
  node = await shells.start("a");
  served = serveWithoutSockets(node);
  nowMs = 0;
  addTalk(served.app, { nodeName: "talk-1", presence: served.services.presence, nowMs: () => nowMs });
});

const metas = () => served.services.presence.getByKey(TALK, "visitor1");

async function join(params: unknown = ANN, id = "visitor1") {
  const { send, transport } = served.connect({ id });
  send("1", "1", TALK, "phx_join", params);
  await shells.run(50);
  const [reply, welcome] = transport.take().map((frame) => frame[4]);
  const push = async (event: string, input: unknown) => {
    send("1", "2", TALK, event, input);
    await shells.run(5);
    return transport.take().find((frame) => frame[3] === "phx_reply")?.[4] as { status: string };
  };
  const countAccepted = async (event: string, input: unknown): Promise<number> =>
    (await push(event, input)).status === "ok" ? 1 + (await countAccepted(event, input)) : 0;
  return { countAccepted, push, reply, transport, welcome };
}

test("the demo app stores a visitor's name and rating in their presence metadata", async () => {
  const { push, welcome } = await join({ name: " Ann ", rating: null });
  expect([welcome, metas()]).toMatchObject([{ name: "Ann" }, [{ ...ANN, node: "talk-1", revision: 1 }]]);
  await push("rate", { rating: 7.5 });
  expect(await push("rename", { name: "Anna\u200b" })).toEqual({ status: "ok", response: { value: "Anna" } });
  expect(metas()).toMatchObject([{ name: "Anna", rating: 7.5, revision: 3 }]);
});

test("a visitor's new presence entry gets a higher revision than their existing entries", async () => {
  for (const revision of [41, 7, "none"])
    served.services.presence.track(node.spawn(), TALK, "visitor1", { revision });
  await (await join()).push("rate", { rating: 1 });
  expect(metas().map(({ revision }) => revision)).toContain(43);
});

test.each([null, 7, {}, { name: "Ann", rating: 11 }])(
  "the demo app refuses a visitor who joins with the invalid payload %j",
  async (params) => {
    expect([(await join(params)).reply, metas()]).toMatchObject([{ status: "error" }, []]);
  },
);

test.each([
  ["an empty", ""],
  ["an invisible", "\u200b"],
  ["a malformed", "\ud800"],
  ["an overlong", "x".repeat(25)],
])("a visitor who joins with %s name is renamed Guest and told why", async (_, name) => {
  const { welcome } = await join({ name, rating: 1 });
  expect([welcome, metas()]).toMatchObject([
    { name: "Guest", problem: expect.any(String) },
    [{ name: "Guest" }],
  ]);
});

test.each<[string, unknown]>([
  ["rate", { rating: -1 }],
  ["rate", { rating: "7" }],
  ["rate", null],
  ["rename", { name: "   " }],
  ["rename", { name: 7 }],
  ["emoji", { emoji: "<script>" }],
  ["emoji", {}],
])('the demo app refuses the "%s" event with the invalid payload %j', async (event, input) => {
  expect(await (await join()).push(event, input)).toMatchObject({ response: { code: "INVALID_ARGUMENT" } });
  expect(metas()).toMatchObject([{ revision: 1 }]);
});

test("the demo app broadcasts a visitor's emoji to the other visitors", async () => {
  const [ann, bob] = [await join(), await join(ANN, "visitor2")];
  await ann.push("emoji", { emoji: EMOJI[0] });
  expect(bob.transport.take()).toEqual([[null, null, TALK, "emoji", { emoji: EMOJI[0], from: "visitor1" }]]);
});

test.each(ACTIONS)(
  "rejoining the demo app's channel does not reset a visitor's rate limit for '%s' events",
  async (event, input) => {
    const { burst, refillMs } = ALLOWANCES[event];
    expect(await (await join()).countAccepted(event, input)).toBe(burst);
    const { countAccepted, push } = await join();
    expect(await push(event, input)).toMatchObject({ response: { message: "slow down" } });
    nowMs += 2 * refillMs;
    // Invalid input does not count against the rate limit.
    await push(event, {});
    expect(await countAccepted(event, input)).toBe(2);
    for (const [other, otherInput] of ACTIONS)
      if (other !== event) expect(await push(other, otherInput)).toMatchObject({ status: "ok" });
  },
);

test("the demo app rate-limits channel joins per visitor", async () => {
  const { burst, refillMs } = ALLOWANCES.join;
  for (let count = 0; count <= burst; count += 1) await join();
  expect(metas()).toHaveLength(burst);
  expect((await join(ANN, "visitor2")).reply).toMatchObject({ status: "ok" });
  nowMs += refillMs;
  expect([(await join()).reply, (await join()).reply]).toMatchObject([{ status: "ok" }, { status: "error" }]);
});
