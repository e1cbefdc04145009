import { inspect } from "node:util";
import { type SimulateOptions, type Simulation, simulate } from "../../../src/testing.ts";

/** Each operation calls the public API, and makes the same change to the model. One that does not apply now does nothing. */
export type Operations = readonly (readonly [weight: number, run: () => unknown])[];

/** What a sequence needs from a simulation. A test on real servers has its own. */
export type Environment = Pick<Simulation, "nodes" | "nowMs" | "pick" | "random">;

/** Chooses the operations of one seed, and records them for the failure message. */
export class Sequence<E extends Environment = Simulation> {
  readonly sim: E;
  readonly lines: string[] = [];
  #controller = new AbortController();
  #lastId = 0;

  constructor(sim: E) {
    this.sim = sim;
  }

  log(...parts: unknown[]): void {
    const format = { breakLength: Number.POSITIVE_INFINITY, maxStringLength: 40 };
    const words = parts.map((part) => (typeof part === "string" ? part : inspect(part, format)));
    this.lines.push(`${this.sim.nowMs.toFixed(1).padStart(10)} ms  ${words.join(" ")}`);
  }

  nextId(): number {
    return ++this.#lastId;
  }

  chance(probability: number): boolean {
    return this.sim.random() < probability;
  }

  /** Prefers the last items, so that operations often meet the same target. */
  pickRecent<T>(items: readonly T[]): T | undefined {
    return items.at(-1 - Math.floor(this.sim.random() ** 2 * items.length));
  }

  /** Returns no signal, or the one that all operations share until the next `abort`. */
  maybeSignal(): AbortSignal | undefined {
    return this.chance(0.3) ? this.#controller.signal : undefined;
  }

  abort(): void {
    this.log("abort the shared signal");
    this.#controller.abort();
    this.#controller = new AbortController();
  }

  async runOneOf(operations: Operations): Promise<void> {
    await this.sim.pick(operations.flatMap(([weight, run]) => Array.from({ length: weight }, () => run)))();
  }
}

/** Runs the seeds 1 to `seeds`. Set `MODEL_SEEDS` to try more, or `MODEL_SEED` to repeat one. */
export async function runSequences<S extends Sequence>(
  Kind: new (sim: Simulation) => S,
  options: Omit<SimulateOptions, "workload"> & { readonly seeds: number },
  run: (sequence: S) => Promise<void>,
): Promise<void> {
  const { MODEL_SEED: seed, MODEL_SEEDS: seeds = options.seeds } = process.env;
  let lines: readonly string[] = [];
  try {
    await simulate({
      withinMs: 600_000,
      ...options,
      ...(seed === undefined ? { seeds: Number(seeds) } : { seed }),
      workload(sim) {
        const sequence = new Kind(sim);
        lines = sequence.lines;
        return run(sequence);
      },
    });
  } catch (error) {
    if (error instanceof Error) error.message += `\nThe operations:\n${lines.join("\n")}`;
    throw error;
  }
}
