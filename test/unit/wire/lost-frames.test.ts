import { expect, test } from "vitest";
import { Shells } from "../../support/clusters/shells.ts";
import { loseFrame } from "../../support/network/lose-frame.ts";

test("a lost request for a resend is repeated", async () => {
  const shells = new Shells("lost-request");
  const [a, b] = await shells.startAll("a", "b");
  const got: unknown[] = [];
  const { pid } = b.spawn((message) => got.push(message));
  const message = loseFrame(shells.network, (frame) => frame.hasUserMessages && frame.includes("first"));
  const request = loseFrame(shells.network, ({ flow }) => flow.includes("missing"));
  a.send(pid, "first");
  await shells.run(10);
  a.send(pid, "second");
  await shells.run(1_500);
  expect([message.lost.length, request.lost.length]).toEqual([1, 1]);
  expect(got).toEqual(["first", "second"]);
});
