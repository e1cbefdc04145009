import { LimitExceededError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { asInternal, withFilter } from "../../kernel/internal-symbols.ts";
import { MAX_MAILBOX } from "../../node/arguments.ts";
import type { NodeCore } from "../../node/core.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { WatchIterator } from "../../runtime/types.ts";
import { EventStream } from "../../runtime/watches/event-stream.ts";
import type { Listener, SubscribeOptions, Subscription } from "./types.ts";

type Subscribe = (
  listener: Listener,
  options: SubscribeOptions,
) => Subscription & { readonly process: LocalProcess };

/** Implements `pubsub.messages`. Unread messages wait in a watch's queue and not in a mailbox, so they do not hold up a drain. */
export function openMessageStream(
  { discard, limits, watchQuota: { aborts, budget } }: NodeCore,
  topic: string,
  signal: AbortSignal | undefined,
  subscribe: Subscribe,
): WatchIterator<unknown> {
  // A burst can overflow the listener's mailbox, and no later message may come to report that in `missed`.
  const filter = Object.assign(() => true, { onDropped: () => stream.evict() });
  // An internal listener goes on after a drain's `acceptMs`, which would leave gaps.
  const options = asInternal(withFilter({ mailbox: MAX_MAILBOX }, filter));
  const { process, unsubscribe } = subscribe(
    (message, { missed }) => (missed > 0 ? stream.evict() : stream.push(message)),
    options,
  );
  const onBehind = (unread: number): LimitExceededError => {
    const what = `A reader of the topic ${quote(topic)} has fallen behind`;
    discard("limit", unread, { details: { topic } });
    return unread >= limits.watchQueue
      ? new LimitExceededError("watchQueue", limits.watchQueue, what)
      : budget.error(what);
  };
  const source = { snapshot: () => undefined, onEnd: unsubscribe, onBehind };
  const stream: EventStream<unknown> = new EventStream<unknown>(
    source,
    limits.watchQueue,
    aborts,
    signal,
    budget,
  );
  process.onEnd(() => stream.end());
  return stream;
}
