import { expect } from "vitest";
import { eventually } from "../../support/eventually.ts";
import type { ServerProcess } from "../../support/servers/server-process.ts";
import type { LeaseFixture } from "../../support/strict/strict-cluster.ts";
import type { Worker } from "../../support/worker/worker-client.ts";

/** A timeout for calls that must fail for another reason. It is longer than the test can take. */
const LONG_MS = 600_000;

/** The lease server counts that nodes report. */
export interface ServerCounts {
  readonly servers: number;
  readonly needed: number;
  /** The reachable count when two of three servers are down. */
  readonly reachedWithOne: number;
  /** The reachable count when one of those two is back. */
  readonly reachedWithTwo: number;
}

export type Start = () => Promise<LeaseFixture>;

/**
 * Checks that every request is refused with the number of reachable servers. `test/unit/lease/quorum/no-quorum.test.ts` checks
 * the timing in virtual time.
 */
async function expectRefusals({ node }: Worker, { needed, reachedWithOne }: ServerCounts): Promise<void> {
  const asked = [
    node.strictRegister("free", undefined, { timeoutMs: LONG_MS }),
    // This name was held before the outage.
    node.strictRegister("x", undefined, { timeoutMs: LONG_MS }),
    node.strictRegister("awaited", undefined, { timeoutMs: 2_000, wait: true }),
    node.strictLookup("x", { timeoutMs: LONG_MS }),
  ];
  const brief = [
    node.strictRegister("other", undefined, { timeoutMs: 400 }),
    node.strictLookup("x", { timeoutMs: 400 }),
  ];
  const outcomes = await Promise.all(
    [...asked, ...brief].map((each) => each.catch((error: unknown) => error)),
  );
  const refusal = { code: "NO_QUORUM", reached: reachedWithOne, needed };
  const briefRefusal = { ...refusal, reached: reachedBriefly(reachedWithOne) };
  expect(outcomes).toMatchObject([...asked.map(() => refusal), ...brief.map(() => briefRefusal)]);
}

/** A request counts only the servers that answer in time. On a busy machine, the running one can miss a short timeout. */
const reachedBriefly = (running: number) => expect.toBeOneOf([0, running]);

type FaultSignals = readonly ["SIGSTOP" | "SIGKILL", "SIGSTOP" | "SIGKILL"];

export async function loseMajority(start: Start, reach: ServerCounts, signals: FaultSignals): Promise<void> {
  await using stage = await start();
  const [a, b] = stage.cluster.running;
  const [, first, second] = stage.servers;
  if (a === undefined || b === undefined || first === undefined || second === undefined)
    throw new Error("there are two nodes and three servers");
  const process = await a.node.spawn("idle");
  await a.node.strictRegister("x", process);
  first.signal(signals[0]);
  second.signal(signals[1]);
  // Lookups must fail even before the sessions expire and the outage is detected.
  const atOnce = b.node.strictLookup("free", { timeoutMs: 400 });
  await expect(atOnce).rejects.toMatchObject({
    code: "NO_QUORUM",
    reached: reachedBriefly(reach.reachedWithOne),
  });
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
  // Each node reconnects on its own schedule.
  await eventually(async () => (await a.node.stats()).leases.reached === reach.reachedWithTwo);
  expect(await a.node.strictLookup("x", { timeoutMs: 10_000 })).toMatchObject({ pid: again.pid });
  const { needed, reachedWithTwo: reached, servers } = reach;
  expect((await b.node.stats()).leases).toMatchObject({ servers, reached, needed });
  await stage.cluster.checkBugs();
}

async function bringBack(server: ServerProcess, from: FaultSignals[number]): Promise<void> {
  if (from === "SIGSTOP") server.signal("SIGCONT");
  else await server.run();
}
