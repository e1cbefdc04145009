import { expect, test } from "vitest";
import { dropLog } from "../../../../src/addons/nats/feed.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

test("a feed logs its total of drops at the end of each window", () => {
  const clock = new VirtualClock();
  const lines: object[] = [];
  const write = (details: object) => void lines.push(details);
  const logger = { debug: write, info: write, warn: write, error: write };
  const logDrop = dropLog({ clock, logger }, "orders", new AbortController().signal);
  for (const drops of [5, 0, 1, 3]) {
    for (let count = 0; count < drops; count += 1) logDrop("it is not valid JSON", {});
    clock.advanceBy(60_000);
  }
  expect(lines).toEqual([1, 5, 6, 7, 9].map((dropped) => ({ feed: "orders", dropped })));
});
