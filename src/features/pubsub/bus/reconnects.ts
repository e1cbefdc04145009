import type { PingServers } from "../../../bus/port.ts";
import { monotonicNow, untilAborted } from "../../../kernel/time/clock.ts";
import type { NodeView } from "../../../monitor/types.ts";
import type { NodeParts } from "../../../node/assemble-node.ts";
import type { Barrier } from "./barrier.ts";
import type { TopicConnection } from "./connection.ts";
import type { Interest } from "./interest.ts";
import type { PeerLiveness } from "./peer-liveness.ts";
import type { PresenceRepairs } from "./presence-repairs.ts";
import type { TopicSubjects } from "./protocol.ts";
import type { TopicSender } from "./sender.ts";
import { TICK_MS } from "./ticks.ts";

interface ReconnectParts {
  readonly parts: NodeParts;
  readonly connection: TopicConnection;
  readonly sender: TopicSender;
  readonly interest: Interest;
  readonly barrier: Barrier;
  readonly subjects: TopicSubjects;
  readonly repairs: PresenceRepairs;
  readonly liveness: PeerLiveness;
  /** The other nodes that route topics over the bus. */
  peers(): readonly NodeView[];
}

/** Takes topics through a lost connection, or a move to another server. */
export class TopicReconnects {
  readonly #options: ReconnectParts;
  /** When the server was last checked because of a stall. */
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  /** The subjects on which peers reply during a move to another server. */
  readonly #pongs = new Set<string>();

  constructor(options: ReconnectParts) {
    this.#options = options;
  }

  suspend(): void {
    const { barrier, interest, sender } = this.#options;
    if (sender.isAway) return;
    sender.suspend();
    interest.suspend();
    barrier.restart();
    this.#beginGap();
  }

  async resume(): Promise<void> {
    const { sender } = this.#options;
    // On a shared connection, the node's other subscriptions are confirmed first, so that a limit is not blamed on them.
    if (!(await sender.confirm())) return;
    sender.resume();
    this.releaseMessages();
    this.#endGap();
  }

  /** Lets users' messages go on after a reconnect, once the other nodes are back and have renewed their subscriptions. */
  releaseMessages(): void {
    const { barrier, connection, parts, sender } = this.#options;
    if (!sender.isHolding || !parts.core.outbox.isFlowing) return;
    const { epoch } = connection;
    void barrier.next().then(() => {
      if (epoch === connection.epoch) sender.release();
    });
  }

  onIncompleteMove(): void {
    this.#beginGap();
    this.#endGap();
  }

  /** A check keeps dialing until the server has confirmed everything before it, so only a later request needs another. */
  checkStall(): void {
    const { connection, parts, sender } = this.#options;
    const { waitedMs } = sender;
    const nowMs = monotonicNow(parts.core.clock);
    if (waitedMs > TICK_MS && waitedMs <= nowMs - this.#checkedAtMs) {
      this.#checkedAtMs = nowMs;
      connection.checkServer();
    }
  }

  /** Asks all peers, because this node does not know the servers of their second connections. */
  async pingPeers(signal: AbortSignal): ReturnType<PingServers> {
    if (signal.aborted) return undefined;
    const { barrier, interest, liveness, parts, sender, subjects } = this.#options;
    const peers = this.#options.peers();
    const pongs = peers.map(({ id }) => subjects.pongs(parts.core.self, id));
    // They stay subscribed for the whole move, since a peer's server may learn of them only after several attempts.
    signal.addEventListener("abort", this.#forgetPongs);
    for (const subject of pongs) {
      this.#pongs.add(subject);
      interest.add(subject);
    }
    sender.scheduleControl(subjects.all, { kind: "ping" });
    const round = barrier.next();
    await untilAborted(signal, round);
    if (signal.aborted) return undefined;
    const { error, missing } = await round;
    const haveReplied = missing.length === 0 && !peers.some(({ id }) => liveness.isUnresponsive(id));
    return error === undefined && haveReplied ? pongs : undefined;
  }

  readonly #forgetPongs = (): void => {
    for (const subject of this.#pongs) this.#options.interest.remove(subject);
    this.#pongs.clear();
  };

  #beginGap(): void {
    const { core, gaps } = this.#options.parts;
    core.counts.topicGaps += 1;
    gaps.fromAll();
  }

  #endGap(): void {
    const { barrier, parts, repairs, sender, subjects } = this.#options;
    repairs.repeatAll();
    // The peers may not have noticed the outage, and may still show presences in topics that this node has left meanwhile.
    sender.scheduleControl(subjects.all, { kind: "resyncing" });
    // The loss goes on until the peers' servers know the subscriptions again.
    void barrier.next().then(() => parts.gaps.fromAll());
  }
}
