import type { ObservedFrame } from "../../../src/testing/memory-bus.ts";
import { readFrame } from "../../../src/wire/frame.ts";
import type { RunRecord } from "./record.ts";

/** How long a connection stands at most before the bus has said what it took. */
const CONFIRMED_MS = 1_500;

interface First {
  readonly epoch: number;
  readonly atMs: number;
}

/** After a drop of its connection a node sends again what the bus may not have taken, and nothing else: others may have come since. */
export class Repeats {
  readonly #record: RunRecord;
  /** By sender and number, where each frame was first seen. */
  readonly #first = new Map<string, First>();

  constructor(record: RunRecord) {
    this.#record = record;
  }

  frame({ from, data }: ObservedFrame): void {
    const frame = readFrame(data);
    if (typeof frame === "string") return;
    const { epoch, sender, sequence } = frame;
    const key = `${sender} ${sequence}`;
    const first = this.#first.get(key);
    if (first === undefined) {
      this.#first.set(key, { epoch, atMs: this.#record.world.nowMs });
      return;
    }
    // A link that delivers twice does so on one connection.
    if (epoch <= first.epoch) return;
    this.#record.mark("a frame is sent again");
    if (!this.#record.wasDisturbed(first.atMs - CONFIRMED_MS, first.atMs + CONFIRMED_MS, [from]))
      this.#record.fail(
        "what the bus has taken is not sent again",
        `frame ${sequence} of ${sender}, first seen at ${first.atMs.toFixed(1)} ms`,
      );
  }
}
