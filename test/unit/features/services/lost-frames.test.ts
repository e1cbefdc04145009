import { expect, test } from "vitest";
import { defineService } from "../../../../src/index.ts";
import { loseFrame } from "../../../support/network/lose-frame.ts";
import { ServiceCluster } from "./cluster.ts";

/** Opens a stream that yields 0 at once, and then 1 and 2 after a minute each. */
async function openStream() {
  const cluster = new ServiceCluster("lost frames");
  const type = await cluster.open("a", () =>
    defineService("clock", {
      streams: {
        async *minutes() {
          yield 0;
          for (const minute of [1, 2]) yield await cluster.sleep(60_000).then(() => minute);
        },
      },
    }),
  );
  const stream = cluster.caller.service(type).minutes()[Symbol.asyncIterator]();
  const next = async () => (await cluster.until(stream.next(), 63_000)).value;
  expect(await next()).toBe(0);
  return { cluster, next };
}

test.each([
  ["batch", "a"],
  ["pull", "caller"],
])("a service's stream goes on after a lost %s", async (_, sender) => {
  const { cluster, next } = await openStream();
  // Nothing else is sent between now and the next value.
  await cluster.run(59_990);
  const { lost } = loseFrame(
    cluster.network,
    ({ from, hasUserMessages }) => from === sender && hasUserMessages,
  );
  expect([await next(), await next(), await next()]).toEqual([1, 2, undefined]);
  expect(lost).toHaveLength(1);
});

test("an idle stream of a service does not repeat its pull", async () => {
  const { cluster, next } = await openStream();
  await cluster.run(100);
  const { caller } = cluster;
  const before = caller.stats().messages;
  await cluster.run(9_000);
  expect(caller.stats().messages).toEqual(before);
  expect([await next(), await next(), await next()]).toEqual([1, 2, undefined]);
});
