import { expect, test } from "vitest";
import { fail, loggedBy, numbers } from "./error-lines-fixture.ts";

test("10,000 closures of one handler share a line a minute", async () => {
  const texts = await loggedBy(async (node, sleep) => {
    const processes = numbers(10_000).map(() => node.spawn(() => fail("chat")));
    for (const process of processes) node.send(process, 1);
    await sleep(100);
    node.send(
      node.spawn(() => fail("payout")),
      1,
    );
    await sleep(61_000);
    for (const process of processes) node.send(process, 1);
  });
  expect(texts).toEqual(["chat", "payout", "chat"]);
});

test("each failing job of a family gets a line", async () => {
  const keys = numbers(30).map(String);
  const texts = await loggedBy(async (node, sleep) => {
    node.singletons("sync", ({ key }) => fail(key), { keys: () => keys });
    await sleep(30_000);
  });
  expect(new Set(texts)).toEqual(new Set(keys));
});
