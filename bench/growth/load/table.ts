import { NatsServer } from "../../../test/support/servers/nats-server.ts";
import { RedisServer } from "../../../test/support/servers/redis-server.ts";
import { grouped, writeRatio, written } from "../../results/report.ts";
import { BACKLOGS } from "./backlogs.ts";
import { LIMITS } from "./limits.ts";
import type { Scenario } from "./scenario.ts";
import type { LoadCost, LoadOptions } from "./worker.ts";

const QUICK_SIZE = 20;
const MAX_RATIO = 2;
/** The default `deadAfterMs`. The two nodes share an event loop, so they would not notice each other's stall. */
const MAX_STALL_MS = 8_000;

export const HEADING = `| scenario | items | µs per item at a tenth | at full size | ratio | longest stall, ms | result |
| --- | --: | --: | --: | --: | --: | --- |`;

export function selectScenarios(names: string): readonly Scenario[] {
  const all = [...LIMITS, ...BACKLOGS];
  const choices = new Map(Object.entries({ all, limits: LIMITS, backlogs: BACKLOGS }));
  for (const scenario of all) choices.set(scenario.name, [scenario]);
  return names.split(",").flatMap((name) => {
    const chosen = choices.get(name);
    if (chosen !== undefined) return chosen;
    throw new Error(`Unknown scenario "${name}". Choose from: ${[...choices.keys()].join(", ")}.`);
  });
}

/** Measures a scenario on servers of its own, and returns its row of the table. */
export async function measureRow(
  scenario: Scenario,
  quick: boolean,
  runWorker: (options: LoadOptions) => Promise<readonly [LoadCost, LoadCost]>,
): Promise<{ readonly row: string; readonly isOk: boolean }> {
  await using nats = await NatsServer.start();
  await using redis = scenario.needsLeases ? await RedisServer.start() : undefined;
  const { name } = scenario;
  const size = quick ? QUICK_SIZE : scenario.size;
  let figures = ["–", "–", "–", "–"];
  let heap = "";
  let result = "ok";
  try {
    const [tenth, full] = await runWorker({ name, size, quick, natsPort: nats.port, redisPort: redis?.port });
    const ratio = full.itemUs / tenth.itemUs;
    figures = [written(tenth.itemUs), written(full.itemUs), writeRatio(ratio), written(full.stallMs)];
    if (tenth.itemBytes !== undefined && full.itemBytes !== undefined)
      heap = `; heap bytes per item: ${written(tenth.itemBytes)} at a tenth, ${written(full.itemBytes)} at full size`;
    if (ratio > MAX_RATIO && !quick) result = "grows";
    if (full.stallMs > MAX_STALL_MS) result = "stalls";
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
    result = "fails";
  }
  return {
    row: `| \`${name}\` | ${[grouped(size), ...figures, result].join(" | ")}${heap} |`,
    isOk: result === "ok",
  };
}
