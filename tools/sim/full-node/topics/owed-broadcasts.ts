import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { INVARIANT_GAP_IS_REPORTED } from "../../checking/contact-history.ts";
import type { MessageDeliveryChecker } from "../messaging/message-delivery.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { SubscriptionPeriod } from "./pubsub.ts";

interface OwedBroadcast {
  readonly id: string;
  readonly sender: NodeId;
  readonly period: SubscriptionPeriod;
  readonly atMs: number;
  /** False if the sender had lost the subscription from its table, because one of the two nodes was declared down. */
  readonly wasListed: boolean;
}

/**
 * The broadcasts that must reach one subscriber despite faults, unless a `gap` event reports their loss. The sender's table
 * shows which those are. With bus routing it lists no subscribers, so none is owed.
 */
export class OwedBroadcasts {
  readonly #record: SimulationRecorder;
  readonly #delivery: MessageDeliveryChecker;
  readonly #receiver: NodeId;
  readonly #owed: OwedBroadcast[] = [];

  constructor(record: SimulationRecorder, delivery: MessageDeliveryChecker, receiver: NodeId) {
    this.#record = record;
    this.#delivery = delivery;
    this.#receiver = receiver;
  }

  /** Called just before the broadcast is sent. */
  add({ groups, id: sender }: ClusterNode, id: string, period: SubscriptionPeriod): void {
    const { cluster, contacts } = this.#record;
    const wasListed = groups
      .members(`pubsub:default:${period.topic}`)
      .some(({ node }) => node === this.#receiver);
    const lastListed = this.#owed.findLast(
      (each) => each.wasListed && each.sender === sender && each.period === period,
    );
    if (
      wasListed ||
      (lastListed !== undefined && contacts.wasBrokenSince(sender, this.#receiver, lastListed.atMs))
    )
      this.#owed.push({ id, sender, period, atMs: cluster.nowMs, wasListed });
  }

  checkAtEndOfRun(subscriber: string, received: ReadonlyMap<string, number>): void {
    const record = this.#record;
    for (const { atMs, id, period, sender, wasListed } of this.#owed) {
      if (period.unsubscribedAtMs !== undefined || received.has(id)) continue;
      const what = `${id} in ${period.topic}, said at ${atMs.toFixed(1)} ms, to ${subscriber}`;
      if (wasListed) this.#delivery.checkLoss(sender, this.#receiver, atMs, what);
      else if (
        record.nodesById.get(sender)?.state === "running" &&
        record.contacts.lastGapAtMs(this.#receiver, sender) < atMs
      )
        record.reportViolation(INVARIANT_GAP_IS_REPORTED, what);
    }
  }
}
