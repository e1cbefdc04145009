import { applyPatch, type Operation } from "../../../src/addons/channels/client/patch.ts";
import type { FeedSubscription } from "../../../src/addons/channels/feed.ts";
import type { LiveSubscription } from "../../../src/addons/channels/live/live-objects.ts";
import {
  INVARIANT_CHANNEL_BROADCASTS_KEEP_ORDER,
  INVARIANT_CLIENT_CALLS_APPLY_AT_MOST_ONCE,
  INVARIANT_CLIENT_CALLS_KEEP_ORDER,
  INVARIANT_CLIENTS_READ_THEIR_OWN_WRITES,
  INVARIANT_VALID_CURSOR_RESUMES_MESSAGE_STREAM,
} from "./invariants.ts";
import { LARGE_MESSAGE_HISTORY_LIMIT_BYTES } from "./plan.ts";
import type { ChannelSimulation, SimulatedChannelServer } from "./world.ts";

/** A client stops retrying a call after this long. */
const CALL_RETRY_DEADLINE_MS = 10_000;

const RECONNECT_DELAY_AFTER_STALE_STATE_MS = 1_000;

interface ClientConnection {
  readonly server: SimulatedChannelServer;
  readonly atMs: number;
  feed?: FeedSubscription;
  live?: LiveSubscription;
  /** The value that the next patch applies to, even if the client is not showing it because its version is too old. */
  entries?: readonly string[];
}

interface ClientCall {
  readonly text: string;
  sentMs?: number;
  outcome?: string;
}

/**
 * A simulated browser that subscribes to a topic and to a live object (the board). It reconnects with its cursor, and
 * retries unanswered calls, passing their age.
 */
export class SimulatedBrowserClient {
  connection: ClientConnection | undefined;
  cursor: string | undefined;
  /** The messages received since the last `reset` event. */
  readonly messages = new Set<string>();
  lastStreamResetAtMs = 0;
  sharedListEntries: readonly string[] = [];
  hasCurrentActorState = false;
  readonly name: string;
  readonly #simulation: ChannelSimulation;
  readonly #clientCalls: ClientCall[] = [];
  readonly #lastMessageByWriter = new Map<string | undefined, number>();
  #objectStateVersion = "";
  #isAheadOfServerState = false;

  constructor(world: ChannelSimulation, name: string) {
    this.#simulation = world;
    this.name = name;
  }

  connect(server: SimulatedChannelServer): void {
    this.disconnect();
    const { durableObjectUnderTest, key, coverage, nodes } = this.#simulation;
    const connection: ClientConnection = { server, atMs: nodes.nowMs };
    const subscriber = {
      owner: { userId: this.name, unreadBytes: 0, isCurrentClient: true },
      heldVersion: this.#isAheadOfServerState ? this.#objectStateVersion : undefined,
      push: (event: string, json: string) =>
        this.#isConnectionOpen(connection) && this.#onPushedEvent(connection, event, json),
      refuse: () => undefined,
    };
    this.connection = connection;
    this.#simulation.recordEvent(server.member.name, `${this.name} joins since ${this.cursor}`);
    this.#sendToServer(connection, async () => {
      const target = { type: durableObjectUnderTest, key, read: "entries", args: [], calls: ["add"] };
      connection.live = server.live.subscribe(target, subscriber);
      connection.live.start();
      connection.feed = server.history.subscribe(key, this.cursor, subscriber);
      if (connection.feed.ready !== undefined) await connection.feed.ready;
      const { size } = this.messages;
      connection.feed.start();
      if (this.messages.size > size) coverage.add("missed messages are replayed");
    });
    for (const call of this.#clientCalls)
      if (call.outcome === undefined && nodes.nowMs - (call.sentMs ?? nodes.nowMs) < CALL_RETRY_DEADLINE_MS)
        this.#sendCall(call);
  }

  disconnect(): void {
    const { connection } = this;
    this.connection = undefined;
    this.hasCurrentActorState = false;
    if (connection === undefined) return;
    this.#sendToServer(connection, () => {
      connection.feed?.leave();
      connection.live?.leave();
    });
  }

  call(): void {
    const call = { text: this.#simulation.nextMessageText(this.name) };
    this.#clientCalls.push(call);
    this.#sendCall(call);
  }

  resendCompletedCall(): void {
    const call = this.#clientCalls.find(({ outcome }) => outcome === "done");
    if (call !== undefined) this.#sendCall(call);
  }

  /** Checks the outcomes of this client's calls against the final state of the shared list. */
  checkCallOutcomes(): void {
    const { sharedListEntries: entries, name } = this;
    let last = -1;
    for (const { outcome = "unknown", text } of this.#clientCalls) {
      const index = entries.indexOf(text);
      const isWrong =
        outcome === "done" ? index === -1 && this.#simulation.stateSurvivesAllFaults : index !== -1;
      if (outcome !== "unknown" && isWrong)
        this.#simulation.fail(INVARIANT_CLIENT_CALLS_APPLY_AT_MOST_ONCE, `${text}: ${outcome}, [${entries}]`);
      if (outcome !== "done" || !this.#simulation.stateSurvivesAllFaults) continue;
      if (index < last)
        this.#simulation.fail(
          INVARIANT_CLIENT_CALLS_KEEP_ORDER,
          `${text} is out of order, ${name} has [${entries}]`,
        );
      last = index;
    }
  }

  #isConnectionOpen(connection: ClientConnection): boolean {
    return this.connection === connection && connection.server.member.state !== "gone";
  }

  /** Schedules the handler on the server's clock: a paused server runs it when it resumes, a crashed server never does. */
  #sendToServer({ server }: ClientConnection, handle: () => unknown): void {
    server.member.clock.after(0, handle);
  }

  #sendCall(call: ClientCall): void {
    const { connection } = this;
    if (connection === undefined) return;
    const world = this.#simulation;
    const { member } = connection.server;
    const { text } = call;
    const ageMs = call.sentMs === undefined ? undefined : world.nodes.nowMs - call.sentMs;
    const sentMs = call.sentMs ?? world.nodes.nowMs;
    call.sentMs = sentMs;
    this.#sendToServer(connection, async () => {
      if (connection.live === undefined) return;
      world.recordEvent(member.name, `call ${text}, age ${ageMs}`);
      const replied = connection.live.call({ name: "add", input: text, id: text, ageMs }, { id: this.name });
      const { json, status } = await world.withCompletionDeadline(member, text, replied);
      if (!this.#isConnectionOpen(connection)) return;
      const outcome = status === "ok" ? "done" : (JSON.parse(json) as { outcome: string }).outcome;
      world.recordEvent(member.name, `call ${text}: ${outcome}`);
      if (call.outcome === "done" && outcome === "unknown")
        world.coverage.add("an expired retry is rejected");
      if (call.outcome !== undefined) return;
      call.outcome = outcome;
      if (outcome !== "done") {
        world.coverage.add(`a call fails: ${outcome}`);
        return world.onFailure(member, `${text}: ${json}`);
      }
      if (ageMs !== undefined) world.coverage.add("a retried call succeeds");
      world.calls.push({ text, sentMs, atMs: world.nodes.nowMs });
      if (world.stateSurvivesAllFaults && this.hasCurrentActorState && !this.sharedListEntries.includes(text))
        world.fail(INVARIANT_CLIENTS_READ_THEIR_OWN_WRITES, `${text} is not in [${this.sharedListEntries}]`);
    });
  }

  #onPushedEvent(connection: ClientConnection, event: string, json: string): void {
    this.#simulation.recordEvent(
      connection.server.member.name,
      `${this.name} gets ${event} ${json.slice(-70)}`,
    );
    const { _cursor, ops, rewound, text, value, version } = JSON.parse(json) as PushedEventPayload;
    if (rewound === true) this.#objectStateVersion = "";
    if (event === "stale") this.hasCurrentActorState = false;
    else if (event === "value") this.#onObjectStateUpdate(connection, value, version);
    else if (event === "patch") {
      this.#simulation.coverage.add("a client receives a patch");
      this.#onObjectStateUpdate(connection, applyPatch(connection.entries, ops) as string[], version);
    } else {
      if (event === "reset") this.#onStreamReset();
      else this.#onMessage(_cursor, text);
      this.cursor = _cursor;
    }
  }

  #onStreamReset(): void {
    const { stateSurvivesAllFaults, mayHaveSplitBrain, coverage, nodes, settings, storedMessageCursors } =
      this.#simulation;
    this.messages.clear();
    this.#lastMessageByWriter.clear();
    this.lastStreamResetAtMs = nodes.nowMs;
    if (this.cursor === undefined || this.cursor === "") return;
    coverage.add("a client is reset again");
    const isKept = settings.isStored
      ? storedMessageCursors.has(this.cursor)
      : settings.historyBytes >= LARGE_MESSAGE_HISTORY_LIMIT_BYTES;
    if (isKept && stateSurvivesAllFaults && !mayHaveSplitBrain)
      this.#simulation.fail(
        INVARIANT_VALID_CURSOR_RESUMES_MESSAGE_STREAM,
        `${this.name} was at ${this.cursor}`,
      );
  }

  #onMessage(cursor: string, text: string): void {
    const [writer, number] = text.split("#");
    this.#simulation.checkMessage(this.cursor, cursor, text);
    if (Number(number) <= (this.#lastMessageByWriter.get(writer) ?? 0))
      this.#simulation.fail(
        INVARIANT_CHANNEL_BROADCASTS_KEEP_ORDER,
        `${this.name} gets ${text} after ${[...this.messages]}`,
      );
    this.#lastMessageByWriter.set(writer, Number(number));
    this.messages.add(text);
  }

  #onObjectStateUpdate(connection: ClientConnection, entries: readonly string[], version: string): void {
    const world = this.#simulation;
    connection.entries = entries;
    this.hasCurrentActorState = !isOlderVersion(version, this.#objectStateVersion);
    this.#isAheadOfServerState = !this.hasCurrentActorState;
    if (this.hasCurrentActorState) {
      // Without a store, versions from different activations of the object are not comparable.
      world.checkObjectState(this.name, entries, world.settings.isStored ? this.sharedListEntries : []);
      this.sharedListEntries = entries;
      this.#objectStateVersion = version;
      return;
    }
    world.coverage.add("a client ignores an older value");
    world.nodes.clock.after(RECONNECT_DELAY_AFTER_STALE_STATE_MS, () => {
      if (this.#isConnectionOpen(connection) && !this.hasCurrentActorState) this.connect(connection.server);
    });
  }
}

/** The union of the fields of all events that the server pushes to a client. */
interface PushedEventPayload {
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
