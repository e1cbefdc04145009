import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { bundleMutant } from "./bundle.ts";
import type { Mutant } from "./mutant.ts";
import { type Failure, trySeed } from "./simulate.ts";

/** The result of running the simulator against one planted bug. */
export interface DetectionResult {
  readonly mutant: Mutant;
  /** The first failure of an invariant that is expected to detect the bug. */
  readonly found: Failure | undefined;
  /** The number of failing seeds per invariant, excluding seeds that also fail without the planted bug. */
  readonly failures: ReadonlyMap<string, number>;
  /** Seeds that fail even without the planted bug. */
  readonly baselineFailures: readonly number[];
  readonly tried: number;
}

type SeedRunner = typeof trySeed;

/** Caches whether a seed fails without the planted bug. Mutants with the same tier and setup edits share an entry. */
const baselines = new Map<
  string,
  { readonly runSeed: SeedRunner; readonly failures: Map<number, boolean> }
>();

/**
 * The most recently queued run. Simulating whole nodes replaces the global timers, so runs in one OS process must not
 * overlap.
 */
let lastRun: Promise<unknown> = Promise.resolve();

function runSerially<T>(run: () => Promise<T>): Promise<T> {
  const next = lastRun.then(run);
  lastRun = next.catch(() => {});
  return next;
}

async function createBaselineCheck(
  mutant: Mutant,
  folder: string,
): Promise<(seed: number) => Promise<boolean>> {
  const key = JSON.stringify([mutant.setupEdits ?? [], mutant.tier]);
  let baseline = baselines.get(key);
  if (baseline === undefined) {
    baseline = {
      runSeed: mutant.setupEdits === undefined ? trySeed : await loadBaselineRunner(mutant, folder),
      failures: new Map(),
    };
    baselines.set(key, baseline);
  }
  const { runSeed, failures } = baseline;
  return async (seed) => {
    const failed = failures.get(seed) ?? (await runSerially(() => runSeed(seed, mutant.tier))) !== undefined;
    failures.set(seed, failed);
    return failed;
  };
}

async function loadBaselineRunner(mutant: Mutant, folder: string): Promise<SeedRunner> {
  const path = await bundleMutant({ ...mutant, edits: [] }, "simulate", folder);
  return ((await import(pathToFileURL(path).href)) as { readonly trySeed: SeedRunner }).trySeed;
}

export interface DetectOptions {
  readonly seeds: number;
  /** Stop at the first seed that detects the bug. If false, run all seeds to measure the detection rate. */
  readonly untilFound: boolean;
  /** The seed that detected the bug last time. It is tried first. */
  readonly firstSeed?: number | undefined;
}

export async function detectMutant(
  mutant: Mutant,
  folder: string,
  options: DetectOptions,
): Promise<DetectionResult> {
  const failsAnyway = await createBaselineCheck(mutant, folder);
  const bundle = await bundleMutant(mutant, "child", folder);
  const { seeds, untilFound, firstSeed } = options;
  const args = [
    mutant.tier ?? "machine",
    String(seeds),
    ...(firstSeed === undefined ? [] : [String(firstSeed)]),
  ];
  const child = spawn(process.execPath, [bundle, ...args], { stdio: ["ignore", "pipe", "inherit"] });
  const failures = new Map<string, number>();
  const baselineFailures: number[] = [];
  let found: Failure | undefined;
  let tried: number | undefined;
  for await (const line of createInterface({ input: child.stdout })) {
    const message = JSON.parse(line) as Failure | { readonly tried: number };
    if ("tried" in message) {
      tried = message.tried;
    } else if (await failsAnyway(message.seed)) {
      baselineFailures.push(message.seed);
    } else {
      failures.set(message.invariant, (failures.get(message.invariant) ?? 0) + 1);
      if (mutant.detectedBy.includes(message.invariant)) found ??= message;
      if (found === undefined || !untilFound) continue;
      tried = message.seed + 1;
      child.kill("SIGKILL");
      break;
    }
  }
  if (tried === undefined) throw new Error(`the run of mutant "${mutant.name}" broke off`);
  return { mutant, found, failures, baselineFailures, tried };
}
