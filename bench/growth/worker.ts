// Measures every subject at three sizes, and prints the curves as JSON. Both nodes and their bus are in this process.
import { setTimeout } from "node:timers/promises";
import { type ClusterNode, embeddedBus, startNode } from "../../src/index.ts";
import { freePort } from "../../test/support/network/free-port.ts";
import { until } from "../measuring/arrivals.ts";
import { processorMs } from "../measuring/event-loop.ts";
import { summarize } from "../results/statistics.ts";
import type { Curve, Point } from "./report.ts";
import { type Items, SUBJECTS, type Subject } from "./subjects.ts";

/** The largest size. A million of everything takes minutes. */
const MOST = { usual: 100_000, quick: 100 };

/** The first rounds pay for compiling the code, which would hide growth: the median of many leaves them out. */
const SIZES = [
  { share: 100, rounds: 21 },
  { share: 10, rounds: 3 },
  { share: 1, rounds: 1 },
];

const STEPS = ["add", "use", "remove"] as const;
type Step = (typeof STEPS)[number];

export interface GrowthOptions {
  readonly quick: boolean;
  /** The first word of a subject: only this one, and up to its limit. */
  readonly toLimit: string | undefined;
}

const { quick, toLimit = "" }: GrowthOptions = JSON.parse(process.argv[2] ?? "{}");
const curves: Curve[] = [];
for (const subject of SUBJECTS.filter(({ name }) => name.startsWith(toLimit)))
  curves.push({ name: subject.name, points: await pointsOf(subject) });
console.log(JSON.stringify(curves));

async function pointsOf(subject: Subject): Promise<readonly Point[]> {
  const full = toLimit === "" ? Math.min(subject.most, MOST.usual) : subject.most;
  const most = quick ? MOST.quick : full;
  const options = {
    cluster: "growth",
    bus: embeddedBus({ port: await freePort() }),
    failureDetection: { discoveryMs: 10 },
    // Topics and the service need processes of their own.
    limits: { processes: 2 * subject.most },
  };
  await using here = await startNode({ ...options, name: "here" });
  await using there = await startNode({ ...options, name: "there" });
  // So short a discovery may end before they have met, and `settled()` waits only for those who have.
  await until(() => here.nodes().length === 2 && there.nodes().length === 2);
  const items = await subject.open(here, there);
  try {
    return await measure(here, items, most);
  } finally {
    await items.close?.();
  }
}

async function measure(here: ClusterNode, items: Items, most: number): Promise<readonly Point[]> {
  const laps: { readonly step: Step; readonly size: number; readonly us: number }[] = [];
  const take = async (step: Step, size: number): Promise<void> => {
    const beganMs = processorMs();
    await items[step](size);
    await here.settled();
    laps.push({ step, size, us: ((processorMs() - beganMs) * 1_000) / size });
    if (items.count() !== (step === "remove" ? 0 : size))
      throw new Error(`there are ${items.count()} of ${size} items after "${step}"`);
  };
  for (const { share, rounds } of quick ? [] : SIZES) {
    for (let round = 1; round < rounds; round += 1) for (const step of STEPS) await take(step, most / share);
  }
  // The rounds that also measure memory come last: after a full garbage collection, code runs slower for a while.
  const points: Point[] = [];
  // The smallest twice: the first time frees what the larger rounds have left, more than its own items take.
  for (const size of [...SIZES.slice(0, 1), ...SIZES].map(({ share }) => most / share)) {
    const beforeBytes = await heapBytes();
    await take("add", size);
    const bytes = ((await heapBytes()) - beforeBytes) / size;
    await take("use", size);
    await take("remove", size);
    const median = (step: Step): number =>
      summarize(laps.filter((lap) => lap.step === step && lap.size === size).map(({ us }) => us)).median;
    points.push({ size, addUs: median("add"), useUs: median("use"), removeUs: median("remove"), bytes });
  }
  return points.slice(1);
}

/** Collects until nothing more goes: some garbage is let go only by finalizers, in a later turn. */
async function heapBytes(lastBytes = Number.POSITIVE_INFINITY): Promise<number> {
  if (!quick) globalThis.gc?.();
  await setTimeout(1);
  const { heapUsed, external } = process.memoryUsage();
  const bytes = heapUsed + external;
  return bytes < lastBytes ? heapBytes(bytes) : lastBytes;
}
