import { expect, test } from "vitest";
import { Shells } from "../../../support/clusters/shells.ts";

/** Leaves out the lines about a lost node, which a peer logs even after a short outage. */
const warningsOf = (shells: Shells) =>
  shells.log
    .filter(({ level, message }) => level === "warn" && !message.startsWith("A node was lost"))
    .map(({ message }) => message);

test("a long bus outage is logged once, and a short one is not logged", async () => {
  const shells = new Shells("outage");
  const [a] = await shells.startAll("a", "b");
  shells.network.disconnect("a");
  await shells.run(2_000);
  shells.network.reconnect("a");
  await shells.run(10_000);
  expect(warningsOf(shells)).toEqual([]);
  shells.network.disconnect("a");
  await shells.run(60_000);
  expect(warningsOf(shells)).toEqual([expect.stringContaining("The bus has been disconnected")]);
  await shells.until(a.stop());
});

test("replicated updates larger than the send queue still reach peers, with a warning", async () => {
  const shells = new Shells("a short queue");
  const a = await shells.start("a", { limits: { outboundBytes: 2_048 } });
  const b = await shells.start("b");
  for (let index = 0; index < 5; index += 1) {
    a.groups.join("group", a.spawn(), { meta: `${index}`.repeat(5_000) });
    await shells.run(0);
  }
  await shells.eventually(() => b.groups.count("group") === 5);
  expect(warningsOf(shells)).toEqual([expect.stringContaining("limits.outboundBytes")]);
});
