import type { FeedSubscription } from "../../../src/addons/channels/broadcast/feed.ts";
import { applyPatch, type Operation } from "../../../src/addons/channels/client/patch.ts";
import type { LiveSubscription } from "../../../src/addons/channels/live/live-objects.ts";
import {
  INVARIANT_BROADCASTS_KEEP_ORDER,
  INVARIANT_CALLS_APPLY_AT_MOST_ONCE,
  INVARIANT_CLIENT_CALLS_KEEP_ORDER,
  INVARIANT_CURSOR_RESUMES_STREAM,
  INVARIANT_READ_YOUR_WRITES,
} from "./invariants.ts";
import { LARGE_MESSAGE_HISTORY_BYTES } from "./plan.ts";
import type { ChannelSimulation, SimulatedChannelServer } from "./simulation.ts";

/** A client stops retrying a call after this long. */
const CALL_RETRY_DEADLINE_MS = 10_000;

const STALE_STATE_RECONNECT_DELAY_MS = 1_000;

interface ClientConnection {
  readonly server: SimulatedChannelServer;
  readonly connectedAtMs: number;
  topicSubscription?: FeedSubscription;
  objectSubscription?: LiveSubscription;
  /** The value that the next patch applies to, even if the client is not showing it because its version is too old. */
  lastReceivedObjectState?: readonly string[];
}

interface AppendItemCall {
  readonly itemText: string;
  sentAtMs?: number;
  outcome?: string;
}

/**
 * A simulated browser that subscribes to a topic and to a live object (the board). It reconnects with its cursor, and
 * retries unanswered calls, passing their age.
 */
export class SimulatedBrowserClient {
  connection: ClientConnection | undefined;
  lastMessageCursor: string | undefined;
  /** The messages received since the last `reset` event. */
  readonly receivedMessages = new Set<string>();
  lastStreamResetAtMs = 0;
  displayedObjectState: readonly string[] = [];
  isObjectStateUpToDate = false;
  readonly name: string;
  readonly #simulation: ChannelSimulation;
  readonly #appendItemCalls: AppendItemCall[] = [];
  readonly #lastMessageNumberBySender = new Map<string | undefined, number>();
  #objectStateVersion = "";
  #hasNewerStateThanServer = false;

  constructor(world: ChannelSimulation, name: string) {
    this.#simulation = world;
    this.name = name;
  }

  connect(server: SimulatedChannelServer): void {
    this.disconnect();
    const { durableObjectUnderTest, keyOfTopicAndObject, coveragePoints, cluster } = this.#simulation;
    const connection: ClientConnection = { server, connectedAtMs: cluster.nowMs };
    const subscriber = {
      owner: { userId: this.name, unreadBytes: 0, isCurrentClient: true },
      heldVersion: this.#hasNewerStateThanServer ? this.#objectStateVersion : undefined,
      push: (event: string, json: string) =>
        this.#isConnectionOpen(connection) && this.#onServerEvent(connection, event, json),
      refuse: () => undefined,
    };
    this.connection = connection;
    this.#simulation.recordEvent(
      server.simulatedNode.name,
      `${this.name} joins since ${this.lastMessageCursor}`,
    );
    this.#sendToServer(connection, async () => {
      const target = {
        type: durableObjectUnderTest,
        key: keyOfTopicAndObject,
        read: "entries",
        args: [],
        calls: ["add"],
      };
      connection.objectSubscription = server.objectSubscriptions.subscribe(target, subscriber);
      connection.objectSubscription.start();
      connection.topicSubscription = server.messageHistory.subscribe(
        keyOfTopicAndObject,
        this.lastMessageCursor,
        subscriber,
      );
      if (connection.topicSubscription.ready !== undefined) await connection.topicSubscription.ready;
      const { size } = this.receivedMessages;
      connection.topicSubscription.start();
      if (this.receivedMessages.size > size) coveragePoints.add("missed messages are replayed");
    });
    for (const call of this.#appendItemCalls)
      if (
        call.outcome === undefined &&
        cluster.nowMs - (call.sentAtMs ?? cluster.nowMs) < CALL_RETRY_DEADLINE_MS
      )
        this.#sendCall(call);
  }

  disconnect(): void {
    const { connection } = this;
    this.connection = undefined;
    this.isObjectStateUpToDate = false;
    if (connection === undefined) return;
    this.#sendToServer(connection, () => {
      connection.topicSubscription?.leave();
      connection.objectSubscription?.leave();
    });
  }

  appendItemToSharedList(): void {
    const call = { itemText: this.#simulation.nextMessageText(this.name) };
    this.#appendItemCalls.push(call);
    this.#sendCall(call);
  }

  resendCompletedCall(): void {
    const call = this.#appendItemCalls.find(({ outcome }) => outcome === "done");
    if (call !== undefined) this.#sendCall(call);
  }

  /** Checks the outcomes of this client's calls against the final state of the shared list. */
  checkCallOutcomes(): void {
    const { displayedObjectState: entries, name } = this;
    let last = -1;
    for (const { outcome = "unknown", itemText } of this.#appendItemCalls) {
      const index = entries.indexOf(itemText);
      const isWrong = outcome === "done" ? index === -1 && this.#simulation.isDataLossRuledOut : index !== -1;
      if (outcome !== "unknown" && isWrong)
        this.#simulation.reportViolation(
          INVARIANT_CALLS_APPLY_AT_MOST_ONCE,
          `${itemText}: ${outcome}, [${entries}]`,
        );
      if (outcome !== "done" || !this.#simulation.isDataLossRuledOut) continue;
      if (index < last)
        this.#simulation.reportViolation(
          INVARIANT_CLIENT_CALLS_KEEP_ORDER,
          `${itemText} is out of order, ${name} has [${entries}]`,
        );
      last = index;
    }
  }

  #isConnectionOpen(connection: ClientConnection): boolean {
    return this.connection === connection && connection.server.simulatedNode.state !== "gone";
  }

  /** Schedules the handler on the server's clock: a paused server runs it when it resumes, a crashed server never does. */
  #sendToServer({ server }: ClientConnection, handle: () => unknown): void {
    server.simulatedNode.clock.after(0, handle);
  }

  #sendCall(call: AppendItemCall): void {
    const { connection } = this;
    if (connection === undefined) return;
    const world = this.#simulation;
    const { simulatedNode } = connection.server;
    const { itemText } = call;
    const ageMs = call.sentAtMs === undefined ? undefined : world.cluster.nowMs - call.sentAtMs;
    const sentAtMs = call.sentAtMs ?? world.cluster.nowMs;
    call.sentAtMs = sentAtMs;
    this.#sendToServer(connection, async () => {
      if (connection.objectSubscription === undefined) return;
      world.recordEvent(simulatedNode.name, `call ${itemText}, age ${ageMs}`);
      const replied = connection.objectSubscription.call(
        { name: "add", input: itemText, id: itemText, ageMs },
        { id: this.name },
      );
      const { json, status } = await world.failTestIfPromiseHangs(simulatedNode, itemText, replied);
      if (!this.#isConnectionOpen(connection)) return;
      const outcome = status === "ok" ? "done" : (JSON.parse(json) as { outcome: string }).outcome;
      world.recordEvent(simulatedNode.name, `call ${itemText}: ${outcome}`);
      if (call.outcome === "done" && outcome === "unknown")
        world.coveragePoints.add("an expired retry is rejected");
      if (call.outcome !== undefined) return;
      call.outcome = outcome;
      if (outcome !== "done") {
        world.coveragePoints.add(`a call fails: ${outcome}`);
        return world.onOperationFailed(simulatedNode, `${itemText}: ${json}`);
      }
      if (ageMs !== undefined) world.coveragePoints.add("a retried call succeeds");
      world.acknowledgedAppendCalls.push({ text: itemText, sentAtMs, acknowledgedAtMs: world.cluster.nowMs });
      if (
        world.isDataLossRuledOut &&
        this.isObjectStateUpToDate &&
        !this.displayedObjectState.includes(itemText)
      )
        world.reportViolation(
          INVARIANT_READ_YOUR_WRITES,
          `${itemText} is not in [${this.displayedObjectState}]`,
        );
    });
  }

  #onServerEvent(connection: ClientConnection, event: string, json: string): void {
    this.#simulation.recordEvent(
      connection.server.simulatedNode.name,
      `${this.name} gets ${event} ${json.slice(-70)}`,
    );
    const { _cursor, ops, rewound, text, value, version } = JSON.parse(json) as ServerEventPayload;
    if (rewound === true) this.#objectStateVersion = "";
    if (event === "stale") this.isObjectStateUpToDate = false;
    else if (event === "value") this.#onObjectStateUpdate(connection, value, version);
    else if (event === "patch") {
      this.#simulation.coveragePoints.add("a client receives a patch");
      this.#onObjectStateUpdate(
        connection,
        applyPatch(connection.lastReceivedObjectState, ops) as string[],
        version,
      );
    } else {
      if (event === "reset") this.#onStreamReset();
      else this.#onMessage(_cursor, text);
      this.lastMessageCursor = _cursor;
    }
  }

  #onStreamReset(): void {
    const {
      isDataLossRuledOut,
      mayHaveSplitBrain,
      coveragePoints,
      cluster,
      channelPlan,
      storedMessageCursors,
    } = this.#simulation;
    this.receivedMessages.clear();
    this.#lastMessageNumberBySender.clear();
    this.lastStreamResetAtMs = cluster.nowMs;
    if (this.lastMessageCursor === undefined || this.lastMessageCursor === "") return;
    coveragePoints.add("a client is reset again");
    const isKept = channelPlan.isStored
      ? storedMessageCursors.has(this.lastMessageCursor)
      : channelPlan.historyBytes >= LARGE_MESSAGE_HISTORY_BYTES;
    if (isKept && isDataLossRuledOut && !mayHaveSplitBrain)
      this.#simulation.reportViolation(
        INVARIANT_CURSOR_RESUMES_STREAM,
        `${this.name} was at ${this.lastMessageCursor}`,
      );
  }

  #onMessage(cursor: string, text: string): void {
    const [writer, number] = text.split("#");
    this.#simulation.checkReceivedMessage(this.lastMessageCursor, cursor, text);
    if (Number(number) <= (this.#lastMessageNumberBySender.get(writer) ?? 0))
      this.#simulation.reportViolation(
        INVARIANT_BROADCASTS_KEEP_ORDER,
        `${this.name} gets ${text} after ${[...this.receivedMessages]}`,
      );
    this.#lastMessageNumberBySender.set(writer, Number(number));
    this.receivedMessages.add(text);
  }

  #onObjectStateUpdate(connection: ClientConnection, entries: readonly string[], version: string): void {
    const world = this.#simulation;
    connection.lastReceivedObjectState = entries;
    this.isObjectStateUpToDate = !isOlderVersion(version, this.#objectStateVersion);
    this.#hasNewerStateThanServer = !this.isObjectStateUpToDate;
    if (this.isObjectStateUpToDate) {
      // Without a store, versions from different activations of the object are not comparable.
      world.checkObjectState(this.name, entries, world.channelPlan.isStored ? this.displayedObjectState : []);
      this.displayedObjectState = entries;
      this.#objectStateVersion = version;
      return;
    }
    world.coveragePoints.add("a client ignores an older value");
    world.cluster.clock.after(STALE_STATE_RECONNECT_DELAY_MS, () => {
      if (this.#isConnectionOpen(connection) && !this.isObjectStateUpToDate) this.connect(connection.server);
    });
  }
}

/** The union of the fields of all events that the server pushes to a client. */
interface ServerEventPayload {
  readonly _cursor: string;
  readonly text: string;
  readonly value: readonly string[];
  readonly ops: Operation[];
  readonly version: string;
  readonly rewound?: boolean;
}

function isOlderVersion(version: string, known: string): boolean {
  const [[epoch, seq], [knownEpoch, knownSeq]] = [version.split("."), known.split(".")];
  return epoch === knownEpoch ? Number(seq) < Number(knownSeq) : Number(epoch) < Number(knownEpoch);
}
