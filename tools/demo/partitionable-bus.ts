import type { Bus } from "../../src/bus/port.ts";
import { nameToken } from "../../src/wire/subjects.ts";

/** A bus wrapper that can simulate a network partition between its node and other nodes. */
export interface PartitionableBus extends Bus {
  /** Drops all incoming messages from the named nodes from now on. Replaces the previous list. */
  blockNodes(names: readonly string[]): void;
}

/**
 * Simulates a network partition on a single shared bus: the node drops messages from the other side as they arrive.
 * When both sides do this, each sees the other go silent, as with a broken switch. The last token of a message's
 * subject identifies its sender.
 */
export function createPartitionableBus(bus: Bus): PartitionableBus {
  let blockedTokens: ReadonlySet<string> = new Set();
  return {
    kind: bus.kind,
    connect: (options) =>
      bus.connect({
        ...options,
        onMessage(subject, data) {
          if (!blockedTokens.has(subject.slice(subject.lastIndexOf(".") + 1)))
            options.onMessage(subject, data);
        },
        onNoResponders: (subject) => options.onNoResponders(subject),
        onStatus: (status) => options.onStatus(status),
      }),
    blockNodes(names) {
      blockedTokens = new Set(names.map(nameToken));
    },
  };
}
