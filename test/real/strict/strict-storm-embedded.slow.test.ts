import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, inject, test } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { programOf } from "../../programs/program.ts";
import { StormCluster } from "../../support/embedded-storm/cluster.ts";
import { HostFaults } from "../../support/embedded-storm/faults.ts";
import { TTL_MS } from "../../support/embedded-storm/history.ts";
import { pause } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { planStorm } from "../../support/strict/storm-check.ts";

/** A takeover is a change of host here. */
const PLAN = planStorm(15, { acquisitions: 50, takeovers: 5 });

test(
  `embedded leases stay exclusive and survive changes of host (STORM_SEED=${PLAN.seed}) (guarantees C1, C2)`,
  async () => {
    const { least, seconds, seed } = PLAN;
    const random = new SeededRandom(seed);
    const compiled = pathToFileURL(programOf(new URL("../../../src/index.ts", import.meta.url))).href;
    const cluster = new StormCluster({
      port: await freePort(),
      random: random.fork("cluster"),
      library: inject("isBuilt") ? pathToFileURL(resolve("dist/index.js")).href : compiled,
    });
    const { history } = cluster;
    const faults = new HostFaults(cluster, random);
    {
      await using _processes = cluster;
      await cluster.refill();
      // A node that finds an old host unused skips the guard period. It must not skip that of the next host.
      await cluster.until(() => cluster.hasOldHost);
      await cluster.untilAllAreGranted();
      const endsMs = performance.now() + seconds * 1_000;
      await faults.inject("host killed");
      const isEnough = () =>
        history.acquisitions >= least.acquisitions && history.changesOfHost >= least.takeovers;
      while (performance.now() < endsMs || !isEnough()) await faults.inject();
      // A lease that the last fault has cost ends within this time.
      await pause(TTL_MS);
      await cluster.untilAllAreGranted();
    }

    const { acquisitions, changesOfHost, failedStarts, survivals } = history;
    const { lowerTokens, overlaps } = history.conflicts();
    const { excusedLosses, losses } = history.losses();
    const found = { overlaps, lowerTokens, losses, failedStarts };
    const figures = JSON.stringify({
      ...{ seed, seconds, changesOfHost, acquisitions, survivals },
      ...Object.fromEntries(Object.entries(found).map(([kind, all]) => [kind, all.length])),
      ...{ excusedLosses, longestPauseMs: history.longestPauseMs, faults: faults.counts },
    });
    process.stdout.write(`${figures}\n`);
    const violations = Object.values(found);
    expect(violations.flatMap((all) => all.slice(0, 10)).join("\n\n"), figures).toBe("");
  },
  PLAN.seconds * 1_000 + 300_000,
);
