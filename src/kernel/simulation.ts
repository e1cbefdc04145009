import type { Clock } from "./time/clock.ts";

/** The simulated OS process that some code runs in. `testing/sandbox` implements it, with the types of higher layers. */
export interface SimulatedCaller {
  readonly clock: Clock;
  readonly sandbox: {
    readonly fileStore: unknown;
    startNode(options: unknown): unknown;
    assign(server: object, node: object): void;
  };
  wrap<T>(run: () => T): () => T;
}

/** Has `caller` only while `simulate` runs. It returns the process that has this clock, or else that of the running code. */
export const simulation: { caller?: ((clock?: Clock) => SimulatedCaller | undefined) | undefined } = {};
