import type { ObservedFrame } from "../../../src/testing/memory-bus.ts";
import { readFrame } from "../../../src/wire/frame.ts";
import type { SimulationRecord } from "./simulation-record.ts";

/** On a healthy connection, the bus confirms a frame within this time. */
const BUS_FRAME_ACK_DEADLINE_MS = 1_500;

interface FirstFrameTransmission {
  readonly epoch: number;
  readonly atMs: number;
}

/** Checks that after a reconnect, a node resends only the frames that the bus may not have received. */
export class ResentFrameChecker {
  readonly #simulationRecord: SimulationRecord;
  /** When each frame was first seen, by sender and sequence number. */
  readonly #firstTransmissions = new Map<string, FirstFrameTransmission>();

  constructor(record: SimulationRecord) {
    this.#simulationRecord = record;
  }

  checkFrame({ from, data }: ObservedFrame): void {
    const frame = readFrame(data);
    if (typeof frame === "string") return;
    const { epoch, sender, sequence } = frame;
    const key = `${sender} ${sequence}`;
    const first = this.#firstTransmissions.get(key);
    if (first === undefined) {
      this.#firstTransmissions.set(key, { epoch, atMs: this.#simulationRecord.world.nowMs });
      return;
    }
    // A duplicate within one connection comes from a faulty link, and is not a resend.
    if (epoch <= first.epoch) return;
    this.#simulationRecord.recordCoverage("a frame is sent again");
    if (
      !this.#simulationRecord.wasAffectedByFault(
        first.atMs - BUS_FRAME_ACK_DEADLINE_MS,
        first.atMs + BUS_FRAME_ACK_DEADLINE_MS,
        [from],
      )
    )
      this.#simulationRecord.fail(
        "a frame that the bus accepted is not resent",
        `frame ${sequence} of ${sender}, first seen at ${first.atMs.toFixed(1)} ms`,
      );
  }
}
