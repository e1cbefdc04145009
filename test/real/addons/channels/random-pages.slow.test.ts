import { expect, onTestFinished, test } from "vitest";
import { embeddedBus, memoryObjects, startNode } from "../../../../src/index.ts";
import { Counter, RandomPage } from "../../../support/channels/channels-random-page.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";

/** `CHANNEL_SEEDS=200` runs more seeds, and `CHANNEL_SEEDS=57-57` only one. */
const [LAST = 0, FIRST = 1] = (process.env["CHANNEL_SEEDS"] ?? "20").split("-").map(Number).reverse();
/** The pages mostly wait, so this many run side by side. */
const BATCH = 20;
const STEPS = 60;

const batches = Array.from({ length: Math.ceil((LAST - FIRST + 1) / BATCH) }, (_, index) => {
  const first = FIRST + index * BATCH;
  return { first, last: Math.min(LAST, first + BATCH - 1) };
});

test.each(batches)(
  "browser clients catch up after random UI actions and outages (seeds $first to $last)",
  async ({ first, last }) => {
    const node = await startNode({ cluster: "random-pages", bus: embeddedBus({ port: await freePort() }) });
    onTestFinished(() => node.stop());
    node.host(Counter, { store: memoryObjects() });
    const check = async (seed: number) => {
      await using page = new RandomPage(node, seed);
      let problems: unknown[] = [];
      const what = () => `seed ${seed}: ${JSON.stringify(problems)}, after ${page.log.join("; ")}`;
      const untilNone = (find: () => unknown[] | Promise<unknown[]>) =>
        eventually(
          async () => {
            problems = await find();
            return problems.length === 0;
          },
          { what },
        );
      await page.run(STEPS);
      await untilNone(() => page.outdated());
      page.liftBans();
      await untilNone(() => page.outdated());
      page.unmountAll();
      await untilNone(() => page.kept());
      problems = page.faults.filter((fault) => !fault.endsWith("failed on purpose"));
      if (problems.length > 0) throw new Error(what());
    };
    const results = await Promise.allSettled(
      Array.from({ length: last - first + 1 }, (_, index) => check(first + index)),
    );
    expect(results.flatMap((result) => (result.status === "rejected" ? String(result.reason) : []))).toEqual(
      [],
    );
  },
);
