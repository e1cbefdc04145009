import { expect, test } from "vitest";
import { createPresence, createPubSub, defineObject } from "../../../src/index.ts";
import { fail, loggedBy, numbers } from "./error-lines-fixture.ts";

const FIRST_FIVE = ["0", "1", "2", "3", "4"];

test("a handler's errors hide neither another handler's nor onNotice's", async () => {
  const texts = await loggedBy(async (node, sleep) => {
    const chat = node.spawn((text) => fail(text));
    for (const index of numbers(200)) node.send(chat, index);
    await sleep(100);
    node.send(
      node.spawn(() => fail("payout")),
      1,
    );
    node.spawn(() => {}, { onNotice: () => fail("notice") });
    await sleep(100);
    await node.drain();
  });
  expect(texts).toEqual([...FIRST_FIVE, "payout", "notice"]);
});

type Part = (message: unknown) => unknown;
const traced =
  (part: Part): Part =>
  (message) =>
    part(message);

test.each([
  ["wrapped", traced],
  ["bound", (part: Part): Part => part.bind(undefined)],
])("%s handlers do not hide each other's errors", async (_style, wrap) => {
  const [chat, payout] = [{ handle: (text: unknown) => fail(text) }, { handle: () => fail("payout") }];
  const texts = await loggedBy(async (node, sleep) => {
    for (const index of numbers(200)) node.send(node.spawn(wrap(chat.handle)), index);
    await sleep(100);
    node.send(node.spawn(wrap(payout.handle)), 1);
  });
  expect(texts).toEqual([...FIRST_FIVE, "payout"]);
});

test("wrapped handlers do not hide each other's errors that have no stack", async () => {
  const texts = await loggedBy(async (node, sleep) => {
    const chat = node.spawn(traced((text) => Promise.reject(text)));
    for (const index of numbers(200)) node.send(chat, index);
    await sleep(100);
    node.send(node.spawn(traced(() => Promise.reject("payout"))), 1);
  });
  expect(texts).toEqual([...FIRST_FIVE, "payout"]);
});

test("all handlers together log 100 lines a minute", async () => {
  const texts = await loggedBy(async (node) => {
    for (const name of numbers(300))
      node.send(node.spawn(Object.defineProperty(() => fail(name), "name", { value: `h${name}` })), 1);
  });
  expect(texts).toHaveLength(100);
});

test("a listener's errors do not hide another's", async () => {
  const texts = await loggedBy(async (node, sleep) => {
    const pubsub = createPubSub(node);
    await pubsub.subscribe("chat", (text) => fail(text));
    await pubsub.subscribe("payouts", () => fail("payout"));
    for (const index of numbers(200)) pubsub.broadcast("chat", index);
    await sleep(100);
    pubsub.broadcast("payouts", 1);
  });
  expect(texts).toEqual([...FIRST_FIVE, "payout"]);
});

test("a one-way message to an object does not hide another method's error", async () => {
  const Room = defineObject("room", {
    state: () => ({}),
    calls: { chat: (_self, text: number): void => fail(text), pay: (): void => fail("payout") },
  });
  const texts = await loggedBy(async (node, sleep) => {
    node.host(Room);
    const room = { object: "room", key: "a" };
    for (const index of numbers(200)) node.send(room, { call: "chat", args: [index] });
    await sleep(1_000);
    node.send(room, { call: "pay", args: [] });
  });
  expect(texts.at(-1)).toContain("payout");
  expect(texts.length).toBeLessThan(20);
});

test("the errors of a stream's source do not hide another source's", async () => {
  const texts = await loggedBy(async (node, sleep) => {
    for (const index of numbers(200)) node.streams.spawn(() => fail(index));
    await sleep(100);
    node.streams.spawn(() => fail("export"));
  });
  expect(texts).toEqual([...FIRST_FIVE, "export"]);
});

test("createPresence(node) asks for a pub-sub, and blames no older copy", () =>
  loggedBy(async (node) => {
    expect(() => createPresence(node as never)).toThrow(/what createPubSub returns/);
  }));
