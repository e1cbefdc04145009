import { describe, expect, test } from "vitest";
import { eventually } from "../support/eventually.ts";
import { JetstreamCluster } from "../support/jetstream-cluster.ts";
import type { ServerProcess } from "../support/server-process.ts";
import { type LeaseStage, StrictCluster } from "../support/strict-cluster.ts";
import type { Worker } from "../support/worker-client.ts";

/** For whoever is not to be told because their time is over: longer than the test may take. */
const LONG_MS = 600_000;

/** What the nodes reach, as they see it. */
interface Reach {
  readonly servers: number;
  readonly needed: number;
  /** When two of three servers are gone. */
  readonly reachedWithOne: number;
  /** When one of these is back. */
  readonly reachedWithTwo: number;
}

const REDIS: Reach = { servers: 3, needed: 2, reachedWithOne: 1, reachedWithTwo: 2 };
/** The stream is one server, whatever it is kept on. */
const JETSTREAM: Reach = { servers: 1, needed: 1, reachedWithOne: 0, reachedWithTwo: 1 };

type Start = () => Promise<LeaseStage>;
const onRedis: Start = () => StrictCluster.start(2, 3_000);
const onJetstream: Start = () => JetstreamCluster.start(2, 15_000);

/** Every way to ask is refused with what is reached. When exactly is told in virtual time: `test/unit/lease/no-quorum.test.ts`. */
async function expectRefusals({ node }: Worker, { needed, reachedWithOne }: Reach): Promise<void> {
  const asked = [
    node.strictRegister("free", undefined, { timeoutMs: LONG_MS }),
    // It was held.
    node.strictRegister("x", undefined, { timeoutMs: LONG_MS }),
    node.strictRegister("other", undefined, { timeoutMs: 400 }),
    node.strictRegister("awaited", undefined, { timeoutMs: 2_000, wait: true }),
    node.strictLookup("x", { timeoutMs: LONG_MS }),
    node.strictLookup("x", { timeoutMs: 400 }),
  ];
  const outcomes = await Promise.all(asked.map((each) => each.catch((error: unknown) => error)));
  const refusal = { code: "NO_QUORUM", reached: reachedWithOne, needed };
  expect(outcomes).toMatchObject(asked.map(() => refusal));
}

type Harm = readonly ["SIGSTOP" | "SIGKILL", "SIGSTOP" | "SIGKILL"];

describe("C3, C4: with two of three servers gone nothing is granted, holders stop, and service returns with one", () => {
  test.concurrent.each([
    // The first comes back as it was. One that was killed may have forgotten tokens, which two others would have to know.
    ["Redis: one stopped and one killed", onRedis, REDIS, ["SIGSTOP", "SIGKILL"]],
    // The first comes back with its data.
    ["JetStream: both killed", onJetstream, JETSTREAM, ["SIGKILL", "SIGKILL"]],
  ] as const satisfies readonly (readonly [string, Start, Reach, Harm])[])(
    "C3, C4: with two of three servers gone nothing is granted, holders stop, and service returns with one (%s)",
    async (_what, start, reach, signals) => {
      await using stage = await start();
      const [a, b] = stage.cluster.running;
      const [, first, second] = stage.servers;
      if (a === undefined || b === undefined || first === undefined || second === undefined)
        throw new Error("there are two nodes and three servers");
      const process = await a.node.spawn("idle");
      await a.node.strictRegister("x", process);
      first.signal(signals[0]);
      second.signal(signals[1]);
      // Also while sessions last, and nobody knows yet.
      const atOnce = b.node.strictLookup("free", { timeoutMs: 400 });
      await expect(atOnce).rejects.toMatchObject({ code: "NO_QUORUM", reached: reach.reachedWithOne });
      await a.saw("leaseEnded", ({ name }) => name === "x");
      expect(a.seen("leaseEnded", ({ name }) => name === "x")).toMatchObject([{ isHeld: false }]);
      await a.saw("exited", ({ pid, reason }) => pid === process && reason.kind === "leaseLost");

      await Promise.all(
        [a, b].map(async (worker) => {
          await eventually(async () => (await worker.node.stats()).leases.reached === reach.reachedWithOne);
          await expectRefusals(worker, reach);
        }),
      );
      const waiting = b.node.strictRegister("x", undefined, { wait: true, timeoutMs: LONG_MS });
      await bringBack(first, signals[0]);
      const again = await waiting;
      // Each node connects again in its own time.
      await eventually(async () => (await a.node.stats()).leases.reached === reach.reachedWithTwo);
      expect(await a.node.strictLookup("x", { timeoutMs: 10_000 })).toMatchObject({ pid: again.pid });
      const { needed, reachedWithTwo: reached, servers } = reach;
      expect((await b.node.stats()).leases).toMatchObject({ servers, reached, needed });
      await stage.cluster.checkBugs();
    },
  );
});

async function bringBack(server: ServerProcess, from: Harm[number]): Promise<void> {
  if (from === "SIGSTOP") server.signal("SIGCONT");
  else await server.run();
}
