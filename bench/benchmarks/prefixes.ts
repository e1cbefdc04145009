import { createPubSub } from "../../src/index.ts";
import type { Benchmark, Contestant, Part } from "../contest.ts";
import { sendInWindows } from "../load/sending.ts";
import { Arrivals } from "../measuring/arrivals.ts";

const PREFIXES = 10_000;
const QUICK_PREFIXES = 100;
const TOPICS = 1_000;
const MESSAGE = "a".repeat(128);

/** Items between two flushes. */
const WINDOW = 4_096;

/** `flushed()` does not wait for the listener. */
const MAILBOX = 1_000_000;

/** Both contestants send the same messages to one listener, so only the number of prefixes differs. */
function subscribedTo(name: string, count: number): Contestant {
  return {
    name,
    does: `pubsub.broadcast() to ${TOPICS} topics under one prefix, of ${count} that the other node subscribes to with matching(); flushed() every ${WINDOW} messages, two at most under way`,
    async open({ index, node, quick }): Promise<Part> {
      const pubsub = createPubSub(node, { name: "prefixes" });
      const arrivals = new Arrivals();
      const last = PREFIXES - 1;
      const length = index === 0 ? 0 : Math.min(count, quick ? QUICK_PREFIXES : count);
      let subscriptions: { unsubscribe(): void }[] = [];
      const send = (item: number): void => pubsub.broadcast(`tenant:${last}:${item % TOPICS}`, MESSAGE);
      return {
        // The contestants share their nodes, so the prefixes exist only during a round.
        async prepare({ items }) {
          arrivals.expect(items);
          subscriptions = Array.from({ length }, (_, at) =>
            pubsub
              .matching({ prefix: `tenant:${last - at}:` })
              .subscribe(() => arrivals.add(), { mailbox: MAILBOX }),
          );
          await node.settled({ timeoutMs: 60_000 });
        },
        send: ({ items }) => sendInWindows(items, WINDOW, send, () => node.flushed()),
        arrived: () => (index === 0 ? Promise.resolve() : arrivals.completion),
        async clear() {
          for (const subscription of subscriptions) subscription.unsubscribe();
          await node.settled({ timeoutMs: 60_000 });
        },
      };
    },
  };
}

export const prefixes: Benchmark = {
  name: "prefixes",
  unit: "messages a second",
  better: "more",
  what: "a string of 128 characters to a topic that matches one of another node's 10,000 prefixes, until all have arrived",
  items: { full: 200_000, quick: 1_000 },
  places: 2,
  ours: subscribedTo("rollcall", PREFIXES),
  references: [subscribedTo("rollcall, one prefix", 1)],
};
