import { readFrame } from "../../../../src/wire/frame.ts";
import type { ObservedFrame } from "../../cluster/multi-server-network.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";

/** On a healthy connection, the bus confirms a frame within this time. */
const BROKER_ACK_DEADLINE_MS = 1_500;

interface FirstFrameTransmission {
  readonly connectionEpoch: number;
  readonly sentAtMs: number;
}

/** Checks that after a reconnect, a node resends only those frames of bus routing that the bus may not have received. */
export class RetransmissionChecker {
  readonly #runRecorder: SimulationRecorder;
  /** When each frame was first seen, by sender and sequence number. */
  readonly #firstTransmissions = new Map<string, FirstFrameTransmission>();

  constructor(record: SimulationRecorder) {
    this.#runRecorder = record;
  }

  checkFrame({ from, data }: ObservedFrame, isOfTopic: boolean): void {
    const frame = readFrame(data);
    if (typeof frame === "string") return;
    const { epoch, sender, sequence } = frame;
    const key = `${sender} ${sequence} ${isOfTopic}`;
    const first = this.#firstTransmissions.get(key);
    if (first === undefined) {
      this.#firstTransmissions.set(key, {
        connectionEpoch: epoch,
        sentAtMs: this.#runRecorder.cluster.nowMs,
      });
      return;
    }
    // A duplicate within one connection comes from a faulty link, and is not a resend.
    if (epoch <= first.connectionEpoch) return;
    this.#runRecorder.recordCoverage("a frame is sent again");
    // The other frames are resent when their receiver asks, whatever the bus had accepted.
    if (
      isOfTopic &&
      !this.#runRecorder.wasAffectedByFault(
        first.sentAtMs - BROKER_ACK_DEADLINE_MS,
        first.sentAtMs + BROKER_ACK_DEADLINE_MS,
        [from],
      )
    )
      this.#runRecorder.reportViolation(
        "a frame that the bus accepted is not resent",
        `frame ${sequence} of ${sender}, first seen at ${first.sentAtMs.toFixed(1)} ms`,
      );
  }
}
