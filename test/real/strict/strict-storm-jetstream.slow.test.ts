import { test } from "vitest";
import { ENTRIES_PER_SNAPSHOT } from "../../../src/drivers/jetstream/limits.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { JetstreamCluster } from "../../support/strict/jetstream-cluster.ts";
import { checkContention, planStorm, runAndCheckStorm } from "../../support/strict/storm-check.ts";
import { JetstreamStormFixture } from "../../support/strict/storm-fixture.ts";

/** Longer than a leader election, or each election would end all leases. */
const TTL_MS = 15_000;
/** So long that no lease expires on a slow machine. A lease that ends was given up. */
const LONG_TTL_MS = 90_000;
/**
 * Fewer prove little. A run has time for only a few faults, because an election takes 4 to 10 s, and a dead node's names are free
 * only after `TTL_MS`.
 */
const PLAN = planStorm(45, { acquisitions: 50, takeovers: 5 });
const TIMEOUT_MS = PLAN.seconds * 1_000 + 300_000;
/** By default, a lookup would wait for a whole TTL after all leases have ended. */
const POLL = { timeoutMs: 3_000 };
const LOOKUPS_AT_ONCE = 64;

test.concurrent(
  `JetStream leases stay exclusive despite crashes and pauses (STORM_SEED=${PLAN.seed}) (guarantees C1, C2, C3)`,
  async ({ expect }) => {
    await using fixture = await JetstreamStormFixture.start(TTL_MS);
    await expect(runAndCheckStorm(fixture, PLAN)).resolves.toBeUndefined();
  },
  TIMEOUT_MS,
);

// These faults need their own cluster, because those above may end leases.
test.concurrent(
  `no JetStream lease ends when a node misses a busy log or reaches an isolated server (STORM_SEED=${PLAN.seed})`,
  async ({ expect }) => {
    await using fixture = await JetstreamCluster.start(1, LONG_TTL_MS, { proxied: true });
    const { cluster, servers } = fixture;
    const { leader } = await fixture.waitUntilHealthy();
    const follower = servers.find((server) => server !== leader) ?? expect.unreachable();
    const steady = cluster.running[0] ?? expect.unreachable();
    await using balancer = await TcpProxy.start(leader.port);
    const options = {
      servers: [`nats://127.0.0.1:${balancer.port}`],
      replicas: 3,
      ttlMs: LONG_TTL_MS,
      bucket: "default",
    } as const;
    const roaming = await cluster.add("roaming", { leases: { kind: "jetstream", options } });
    await roaming.node.strictRegister("of roaming", undefined, { wait: true, timeoutMs: WAIT_TIMEOUT_MS });

    const ended = () => cluster.running.flatMap((worker) => worker.seen("leaseEnded"));
    /** A node that answers a lookup has read the log up to it. */
    const catchUp = async (): Promise<void> => {
      for (const { node } of [roaming, steady])
        await eventually(() =>
          node.strictLookup("of roaming", POLL).then(
            () => true,
            () => ended().length > 0,
          ),
        );
    };

    const faults = {
      async "busy log"() {
        balancer.cut();
        for (let entries = 0; entries < 3 * ENTRIES_PER_SNAPSHOT; entries += LOOKUPS_AT_ONCE)
          await Promise.all(
            Array.from({ length: LOOKUPS_AT_ONCE }, () => steady.node.strictLookup("of roaming")),
          );
        balancer.heal();
        await catchUp();
      },
      async "isolated server"() {
        fixture.isolate(follower);
        await fixture.waitUntilBehind(follower, leader);
        await catchUp();
        // The first connection only reads the greeting.
        const diverted = balancer.connections + 2;
        balancer.divertNext([follower.port, follower.port]);
        balancer.cut();
        balancer.heal();
        await eventually(() => balancer.connections >= diverted);
        await catchUp();
      },
    };
    await checkContention(fixture, { names: 8, seed: PLAN.seed }, async () => {
      for (const [fault, inject] of Object.entries(faults)) {
        await inject();
        expect(ended(), fault).toEqual([]);
      }
      return { faults: Object.keys(faults) };
    });
  },
  TIMEOUT_MS,
);
