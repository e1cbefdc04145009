import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { startPair } from "../../../bench/growth/load/pair.ts";
import { selectScenarios } from "../../../bench/growth/load/table.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

test("the load benchmark has a scenario for each documented count, at its default", () => {
  const [, section = ""] = readFileSync("docs/options.md", "utf8").split(/^## (?:Counts|Sizes)$/m);
  const counts = [...section.matchAll(/^\| `(\w+)` \| ([\d,]+) /gm)];
  expect(counts).not.toHaveLength(0);
  for (const [, name = "", size = ""] of counts)
    expect(selectScenarios(name)).toMatchObject([{ size: Number(size.replaceAll(",", "")) }]);
});

// A new Redis server grants no leases for several seconds.
test.each(selectScenarios("all").filter(({ needsLeases }) => !needsLeases))(
  "the load scenario $name completes",
  async ({ run }) => {
    await using nats = await NatsServer.start();
    await using pair = await startPair({ natsPort: nats.port, redisPort: undefined });
    await expect(run(pair, 10)).resolves.toBeUndefined();
  },
);
