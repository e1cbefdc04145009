import { contestantsOf } from "../benchmarks.ts";
import type { Benchmark, Contestant, ItemBytes } from "../contest.ts";
import type { Cost } from "../measuring/cost.ts";
import { ratioOf, type Summary, summarize } from "../results/statistics.ts";
import type { Lap, RoundRunner, Span } from "./crew.ts";

export interface ContestOptions {
  readonly items: number;
  readonly rounds: number;
  /** Begins with a further round that does not count. */
  readonly warmsUp: boolean;
  /** Leaves the references out: for a profile, and for some rows of a quick run. */
  readonly alone: boolean;
  onRound(number: number): void;
}

/** What came of a benchmark: one row of the report. */
export interface Row {
  readonly name: string;
  readonly what: string;
  readonly unit: string;
  readonly better: Benchmark["better"];
  readonly tableExtras?: readonly string[] | undefined;
  readonly items: number;
  readonly rounds: number;
  readonly itemBytes: ItemBytes;
  readonly ours: Outcome;
  readonly references: readonly Reference[];
}

/** What came of one contestant. */
export interface Outcome {
  readonly name: string;
  readonly does: string;
  /** One for each round that counts, as are the figures. */
  readonly spans: readonly Span[];
  readonly figures: readonly number[];
  readonly figure: Summary;
  readonly extras: Readonly<Record<string, Summary>>;
  /** Per item. */
  readonly cost: Readonly<Record<keyof Cost, Summary>>;
}

export interface Reference extends Outcome {
  /** Of our figure to its figure, round by round. */
  readonly ratios: readonly number[];
}

/** Has the contestants take turns, so that whatever else the machine does meanwhile falls on all of them. */
export async function runContest(
  crew: RoundRunner,
  benchmark: Benchmark,
  options: ContestOptions,
): Promise<Row> {
  const { items, rounds, warmsUp, alone } = options;
  const contestants = alone ? [benchmark.ours] : contestantsOf(benchmark);
  for (const contestant of contestants) await crew.open(contestant);
  const laps = new Map<Contestant, Lap[]>(contestants.map((contestant) => [contestant, []]));
  let itemBytes: ItemBytes = { toAll: 0, toOne: 0 };
  for (let number = warmsUp ? 0 : 1; number <= rounds; number += 1) {
    options.onRound(number);
    for (const contestant of contestants) {
      if (contestant.runsOnce === true && number !== 1) continue;
      const round = { number, items: itemsIn(number, benchmark, items), itemBytes };
      const lap = await crew.race(contestant, round);
      if (contestant === benchmark.ours) itemBytes = perItem(lap.sent, round.items);
      if (number > 0) laps.get(contestant)?.push(lap);
    }
  }
  const { name, what, unit, better, tableExtras } = benchmark;
  const outcomeOf = (contestant: Contestant): Outcome =>
    judge(benchmark, contestant, laps.get(contestant) ?? [], items);
  const ours = outcomeOf(benchmark.ours);
  const others = contestants.slice(1).map((other) => compare(ours, outcomeOf(other)));
  const rivals = others.splice(0, benchmark.rivals ?? 0);
  rivals.sort((a, b) => (a.figure.median - b.figure.median) * (better === "less" ? 1 : -1));
  const references = [...rivals, ...others];
  return { name, what, unit, better, tableExtras, items, rounds, itemBytes, ours, references };
}

/** Has Rollcall take turns with itself in other processes, which run another commit. Returns an outcome for each crew. */
export async function runInTurns(
  crews: readonly RoundRunner[],
  benchmark: Benchmark,
  { items, onRound, rounds, warmsUp }: ContestOptions,
): Promise<readonly Outcome[]> {
  const { ours } = benchmark;
  for (const crew of crews) await crew.open(ours);
  const laps = new Map<RoundRunner, Lap[]>(crews.map((crew) => [crew, []]));
  for (let number = warmsUp ? 0 : 1; number <= rounds; number += 1) {
    onRound(number);
    // Changing who goes first cancels a steady drift of the machine.
    for (const crew of number % 2 === 0 ? crews : [...crews].reverse()) {
      const round = { number, items: itemsIn(number, benchmark, items), itemBytes: { toAll: 0, toOne: 0 } };
      const lap = await crew.race(ours, round);
      if (number > 0) laps.get(crew)?.push(lap);
    }
  }
  return crews.map((crew) => judge(benchmark, ours, laps.get(crew) ?? [], items));
}

function itemsIn(round: number, { warmUpFactor = 1 }: Benchmark, items: number): number {
  return round === 0 ? items * warmUpFactor : items;
}

function judge(
  { better, unitsPerItem = 1 }: Benchmark,
  { name, does }: Contestant,
  laps: readonly Lap[],
  items: number,
): Outcome {
  const figures = laps.map(({ beganMs, endedMs, findings }) => {
    const tookMs = endedMs - beganMs;
    return findings.figure ?? (better === "less" ? tookMs : (items * unitsPerItem * 1_000) / tookMs);
  });
  const spans = laps.map(({ beganMs, endedMs }) => ({ beganMs, endedMs }));
  const costOf = (key: keyof Cost): Summary =>
    summarize(laps.map(({ cost, findings }) => cost[key] / (findings.items ?? items)));
  const cost = { cpuMicroseconds: costOf("cpuMicroseconds"), allocatedBytes: costOf("allocatedBytes") };
  return { name, does, spans, figures, figure: summarize(figures), extras: extrasOf(laps), cost };
}

function extrasOf(laps: readonly Lap[]): Readonly<Record<string, Summary>> {
  const rounds = laps.map(({ findings }) => findings.extras ?? {});
  const names = new Set(rounds.flatMap((extras) => Object.keys(extras)));
  return Object.fromEntries(
    [...names].map((name) => [name, summarize(rounds.flatMap((extras) => extras[name] ?? []))]),
  );
}

function compare(ours: Outcome, other: Outcome): Reference {
  const ratios = ours.figures.map((figure, round) =>
    ratioOf(figure, other.figures[round] ?? other.figure.median),
  );
  return { ...other, ratios };
}

function perItem(sent: ItemBytes, items: number): ItemBytes {
  return { toAll: Math.round(sent.toAll / items), toOne: Math.round(sent.toOne / items) };
}
