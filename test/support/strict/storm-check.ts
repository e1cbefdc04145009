import { expect } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { leaseTimes } from "../../../src/lease/settings.ts";
import { DISAGREEMENT } from "../disagreements.ts";
import { eventually } from "../eventually.ts";
import type { Worker } from "../worker/worker-client.ts";
import { FaultInjector } from "./fault-injector.ts";
import { FencedResource } from "./fenced-resource.ts";
import type { StormFixture } from "./storm-fixture.ts";
import type { LeaseFixture } from "./strict-cluster.ts";

export interface StormPlan {
  readonly seed: string;
  readonly seconds: number;
  /** The minimum activity for a meaningful run. Fault injection repeats until it is reached. */
  readonly least: { readonly acquisitions: number; readonly takeovers: number };
}

/** How long, beyond one TTL, it may take to acquire a name that a dead node held. */
const GRANT_MS = 60_000;

/** Reads the seed and duration from `STORM_SEED` and `STORM_SECONDS`. The defaults are the current time and `seconds`. */
export function planStorm(seconds: number, least: StormPlan["least"]): StormPlan {
  const { STORM_SECONDS, STORM_SEED } = process.env;
  return { seed: STORM_SEED ?? `${Date.now()}`, seconds: Number(STORM_SECONDS ?? seconds), least };
}

/** Makes the workers compete for names under random faults, then checks their recorded history for violations. */
export function runAndCheckStorm(fixture: StormFixture, { least, seconds, seed }: StormPlan): Promise<void> {
  return checkContention(fixture, { names: fixture.names, seed }, async ({ record }, onStarted) => {
    const injector = new FaultInjector(fixture, { random: new SeededRandom(seed), onStarted });
    do await injector.injectFor(seconds * 1_000);
    while (record.acquisitions < least.acquisitions || record.takeovers < least.takeovers);
    return { seconds, faults: injector.faults };
  });
}

/** Makes the workers compete for names while `inject` runs, then checks their history. Prints what `inject` returns. */
export async function checkContention(
  fixture: LeaseFixture,
  { names: length, seed }: { readonly names: number; readonly seed: string },
  inject: (resource: FencedResource, begin: (worker: Worker) => Promise<void>) => Promise<object>,
): Promise<void> {
  await using resource = await FencedResource.start();
  const { cluster, settings } = fixture;
  const names = Array.from({ length }, (_, index) => `name-${index}`);
  const { requestMs } = leaseTimes(settings);
  const workers: Worker[] = [];
  const begin = (worker: Worker): Promise<void> => {
    workers.push(worker);
    return worker.node.beginStrictWork({ resource: resource.port, names, seed, sureMs: requestMs / 2 });
  };
  await Promise.all(cluster.running.map(begin));
  const injected = await inject(resource, begin);
  await Promise.all(cluster.running.map((worker) => worker.node.endStrictWork()));
  await eventually(() => resource.hasNoClients);
  const { acquisitions, takeovers } = resource.record;
  const figures = JSON.stringify({ seed, acquisitions, takeovers, writes: resource.counts, ...injected });
  process.stdout.write(`${figures}\n`);
  expect([...resource.record.violations()].slice(0, 10), figures).toEqual([]);
  await cluster.checkBugs();
  // After the faults, every node must be able to acquire every name.
  const wait = { wait: true, timeoutMs: settings.ttlMs + GRANT_MS };
  for (const worker of cluster.running) {
    for (const name of names) {
      await worker.node.strictRegister(name, undefined, wait);
      await worker.node.strictRelease(name);
    }
  }
  expect(workers.flatMap((worker) => worker.seen("log", ({ text }) => DISAGREEMENT.test(text)))).toEqual([]);
}
