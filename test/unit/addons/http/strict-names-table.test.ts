import { expect, test } from "vitest";
import { TableFeed } from "../../../../src/addons/http/feeds/feed.ts";
import { MAX_REMOTE_HOLDERS, StrictNamesTable } from "../../../../src/addons/http/feeds/tables.ts";
import { WriteScheduler } from "../../../../src/addons/http/feeds/write-scheduler.ts";
import type { StrictHolder, StrictNames } from "../../../../src/index.ts";
import { EvictingBudget } from "../../../../src/kernel/evicting-budget.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

test("the strict names table evicts stale names of other nodes, and resyncs its watchers", () => {
  const whereis = (name: string) =>
    name === "forgotten" ? undefined : { ageMs: { fresh: 0, stale: 2, own: 2 }[name] ?? 1 };
  const table = new StrictNamesTable("here", { whereis } as StrictNames);
  const clock = new VirtualClock();
  let epochs = 0;
  const feed = new TableFeed({
    rows: () => table.rows(),
    clock,
    scheduler: new WriteScheduler(clock),
    capacity: 10,
    budget: new EvictingBudget("watchLogBytes", 10_000),
    newEpoch: () => `${++epochs}`,
  });
  const register = (name: string, node = "there"): void =>
    table.apply({ kind: "registered", name, holder: { node, token: 1n } as StrictHolder }, feed, () => {});

  register("own", "here");
  for (const name of ["fresh", "stale", "forgotten"]) register(name);
  for (let job = 0; job < MAX_REMOTE_HOLDERS; job += 1) register(`job:${job}`);

  const names = Array.from(table.rows(), ({ key }) => key);
  expect(names.length).toBeLessThan(MAX_REMOTE_HOLDERS);
  expect(names.filter((name) => !name.startsWith("job:"))).toEqual(["own", "fresh"]);
  expect(feed.head.epoch).toBe("2");
});
