import { AsyncLocalStorage } from "node:async_hooks";
import type { Random } from "../../kernel/random.ts";
import type { SimulatedCaller } from "../../kernel/simulation.ts";
import { backgroundOf, type Cancel, type Clock } from "../../kernel/time/clock.ts";
import type { Ports } from "./ports.ts";

/** What the processes of one run share. */
export type SharedState = SimulatedCaller["sandbox"] & {
  readonly isOver: boolean;
  readonly ports: Ports;
  /** The pending timers that were converted to a number, by that number as a string. */
  readonly numberedTimers: Map<string, { close(): void }>;
  /** Each of them runs when the run ends. */
  readonly cleanups: Set<() => void>;
  nextTimerId(): number;
  fail(who: string, problem: string, cause: unknown): void;
};

const storage = new AsyncLocalStorage<SimulatedProcess>();

/** A node's OS process, or the workload's. Code belongs to it through its async context. */
export class SimulatedProcess implements SimulatedCaller {
  hasEnded = false;
  /** When the last immediate ran, and how many ran before it in a chain. */
  lastImmediate = { atMs: -1, depth: 0 };
  readonly #byteStreams: Random[] = [];

  constructor(
    readonly name: string,
    readonly clock: Clock & { readonly isResuming?: boolean },
    readonly random: Random,
    readonly sandbox: SharedState,
  ) {}

  readonly enter = <T>(run: () => T): T => storage.run(this, run);

  /**
   * Each power of two has its own stream. Packages such as ws and nanoid fill a pool in one run and use it in later ones, which
   * must not shift the other values of that seed.
   */
  randomForBytes(count: number): Random {
    const sizeClass = Math.clz32(count);
    this.#byteStreams[sizeClass] ??= this.random.fork(`bytes:${sizeClass}`);
    return this.#byteStreams[sizeClass];
  }

  /** Returns a function that runs in this process, wherever it is called. */
  wrap<T>(run: () => T): () => T {
    return () => this.enter(run);
  }

  /** Runs user code later, unless the process has ended by then. An exception fails the seed, as it would crash a program. */
  after(delayMs: number, what: string, run: () => void, isInBackground = false): Cancel {
    const runCaught = (): void => {
      try {
        if (!this.hasEnded) this.enter(run);
      } catch (error) {
        this.sandbox.fail(this.name, `${what} threw`, error);
      }
    };
    // After a pause the clock fires all overdue timers at once. An event for each lets promises run between them, as in Node.js.
    let cancel = (isInBackground ? backgroundOf(this.clock) : this.clock).after(delayMs, () => {
      if (this.clock.isResuming === true) cancel = this.clock.after(0, runCaught);
      else runCaught();
    });
    return () => cancel();
  }
}

/** Undefined for code outside the simulation, and for code that a finished run has left behind. */
export function currentProcess(): SimulatedProcess | undefined {
  const found = storage.getStore();
  return found?.sandbox.isOver === false ? found : undefined;
}

/** Up to Node.js 22, an enabled `AsyncLocalStorage` slows down every promise. */
export function stopTrackingProcesses(): void {
  storage.disable();
}
