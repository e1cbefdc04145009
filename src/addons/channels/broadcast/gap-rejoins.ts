import type { ClusterNode, NodeEvent, NodeView } from "../../../index.ts";
import { asInternal, onMissedNode } from "../../../kernel/internal-symbols.ts";
import { pause } from "../../../kernel/time/clock.ts";
import type { Clients } from "../client-admission.ts";
import { systemClock } from "../clock-and-random.ts";

/** How long the peers may take to learn of this node's subscriptions. A later end of the loss brings another `gap`. */
const SETTLE_MS = 60_000;
/** Peers return one by one after an outage. Those that do within this time cause only one rejoin. */
const GATHER_MS = 1_000;
/** At most 2,000 rejoins a second, like the reconnects of a drain, because each page then reloads its data. */
const BATCH = { channels: 100, everyMs: 50 } as const;

/**
 * Has all clients join their topics again after this node may have missed messages. A page then reloads its data or recovers from
 * the history. `join` refuses a user whose removal was missed, and `connect` one whose `disconnect` was.
 *
 * @throws LimitExceededError over `limits.watches`
 */
export function rejoinAfterGaps(node: ClusterNode, clients: Clients, signal: AbortSignal): void {
  const untilConnected = () => node.flushed(asInternal({ signal, timeoutMs: Number.POSITIVE_INFINITY }));
  const recheckLogins = () => void repair(false).catch(() => undefined);
  const due = { logins: false, joins: false };
  let isRunning = false;

  async function follow(events: AsyncIterable<NodeEvent>): Promise<void> {
    let previous: NodeEvent | undefined;
    for await (const event of events) {
      // All servers see a crash, so rejoins would reload every page of the cluster. But its last `disconnect` may be lost.
      if (event.kind === "gap" && isCrashOf(event.node, previous)) recheckLogins();
      else if (event.kind === "gap" || event.kind === "resync") repair(true).catch(() => undefined);
      else if (event.kind === "down") rejoinIfCutOff().catch(() => undefined);
      previous = event;
    }
  }

  /** A peer that broadcasts and leaves while this node is off the bus never returns, so it looks like a crash. */
  async function rejoinIfCutOff(): Promise<void> {
    const { reconnects } = node.stats();
    await untilConnected();
    if (node.stats().reconnects > reconnects) await repair(true);
  }

  async function repair(rejoins: boolean): Promise<void> {
    due.logins = true;
    due.joins ||= rejoins;
    if (isRunning) return;
    isRunning = true;
    while (due.logins && !signal.aborted) {
      // A page that reloads while broadcasts still skip this node would have to do so again.
      await untilConnected();
      await node.settled({ signal, timeoutMs: SETTLE_MS }).catch(() => undefined);
      await pause(systemClock(), GATHER_MS, signal);
      const connections = due.joins ? clients.connections : [];
      due.logins = due.joins = false;
      clients.recheckLogins();
      const joined = connections.flatMap(({ channels }) =>
        [...channels.values()].filter(({ isJoined }) => isJoined),
      );
      while (joined.length > 0 && !signal.aborted) {
        for (const channel of joined.splice(-BATCH.channels)) channel.restart();
        await pause(systemClock(), BATCH.everyMs, signal);
      }
    }
    isRunning = false;
  }

  // A script can start, call `disconnect` and end while this node is off the bus or blocked. It then causes no event at all.
  onMissedNode(node, recheckLogins, signal);
  // This and the waits above fail only when the node or the server has stopped.
  follow(node.watchNodes(asInternal({ signal }))).catch(() => undefined);
}

/** True if the event says that the node is down without having left. Its `gap` follows that event directly. */
function isCrashOf(node: NodeView, event: NodeEvent | undefined): boolean {
  if (event?.kind !== "down" || event.node.id !== node.id) return false;
  return event.reason.kind !== "nodeDown" || event.reason.cause !== "left";
}
