import { expect, test } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultInjector, shuffledForEver } from "../../support/strict/fault-injector.ts";
import { PostgresStorm } from "../../support/strict/postgres-storm.ts";
import { checkContention, planStorm } from "../../support/strict/storm-check.ts";

/** A short TTL, so that many leases expire and are taken over. */
const TTL_MS = 1_000;
/** The storm goes on beyond its seconds until each fault has happened. */
const { least, seconds, seed } = planStorm(10, { acquisitions: 50, takeovers: 5 });
const NAMES = 8;

test(
  `PostgreSQL leases stay exclusive despite crashes, pauses and failovers (STORM_SEED=${seed}) (guarantees C1, C2, C3)`,
  async () => {
    expect.hasAssertions();
    await using storm = await PostgresStorm.start(TTL_MS);
    await checkContention(storm, { names: NAMES, seed }, async ({ record }, onStarted) => {
      const random = new SeededRandom(seed);
      const nodes = new FaultInjector(storm, { random: random.fork("nodes"), onStarted });
      const kinds = Object.entries(storm.faults);
      const faults = shuffledForEver(kinds, random);
      const counts: Record<string, number> = {};
      const endMs = performance.now() + seconds * 1_000;
      let isOver = false;

      const isEnough = (): boolean =>
        performance.now() >= endMs &&
        Object.keys(counts).length === kinds.length &&
        record.acquisitions >= least.acquisitions &&
        record.takeovers >= least.takeovers;
      // A fault tests nothing unless names are granted before it, and again after it.
      const awaitGrants = (): Promise<void> => {
        const wanted = record.acquisitions + 2 * NAMES;
        return eventually(() => record.acquisitions >= wanted, { what: () => JSON.stringify(counts) });
      };
      const injectServerFaults = async (): Promise<void> => {
        for (await awaitGrants(); !isEnough(); await awaitGrants()) {
          const [name, inject] = faults.next().value;
          counts[name] = (counts[name] ?? 0) + 1;
          await inject(random);
        }
      };
      const injectNodeFaults = async (): Promise<void> => {
        while (!isOver) await nodes.injectFor(5 * TTL_MS);
      };

      await Promise.all([injectServerFaults().finally(() => (isOver = true)), injectNodeFaults()]);
      return { faults: { ...counts, ...nodes.faults } };
    });
  },
  seconds * 1_000 + 300_000,
);
