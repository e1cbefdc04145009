import { applyPatch, type Operation } from "../../../src/addons/channels/client/patch.ts";
import type { FeedSubscription } from "../../../src/addons/channels/feed.ts";
import type { LiveSubscription } from "../../../src/addons/channels/live/live-objects.ts";
import { LARGE_LOG } from "./plan.ts";
import { AT_MOST_ONCE, CALL_ORDER, INCLUDED, NO_RESET, WRITER_ORDER } from "./rules.ts";
import type { ChannelWorld, Server } from "./world.ts";

/** A client stops repeating a call after this long. */
const CALL_MS = 10_000;

const HOLD_BACK_MS = 1_000;

interface Connection {
  readonly server: Server;
  readonly atMs: number;
  feed?: FeedSubscription;
  live?: LiveSubscription;
  /** The value that patches apply to, even if it is held back. */
  entries?: readonly string[];
}

interface Call {
  readonly text: string;
  sentMs?: number;
  outcome?: string;
}

/** A model of a browser in the topic and on the board. It rejoins with its cursor, and repeats unanswered calls with their age. */
export class Client {
  connection: Connection | undefined;
  cursor: string | undefined;
  /** The messages since the last `reset`. */
  readonly messages = new Set<string>();
  resetAtMs = 0;
  entries: readonly string[] = [];
  isLive = false;
  readonly name: string;
  readonly #world: ChannelWorld;
  readonly #calls: Call[] = [];
  readonly #lastOfWriter = new Map<string | undefined, number>();
  #version = "";

  constructor(world: ChannelWorld, name: string) {
    this.#world = world;
    this.name = name;
  }

  connect(server: Server): void {
    this.disconnect();
    const { board, key, marks, nodes } = this.#world;
    const connection: Connection = { server, atMs: nodes.nowMs };
    const subscriber = {
      push: (event: string, json: string) =>
        this.#isOpen(connection) && this.#onPush(connection, event, json),
      refuse: () => undefined,
    };
    this.connection = connection;
    this.#world.see(server.member.name, `${this.name} joins since ${this.cursor}`);
    this.#send(connection, async () => {
      const target = { type: board, key, read: "entries", args: [], calls: ["add"] };
      connection.live = server.live.subscribe(target, subscriber);
      connection.live.start();
      connection.feed = server.history.subscribe(key, this.cursor, subscriber);
      if (connection.feed.ready !== undefined) await connection.feed.ready;
      const { size } = this.messages;
      connection.feed.start();
      if (this.messages.size > size) marks.add("a replay");
    });
    for (const call of this.#calls)
      if (call.outcome === undefined && nodes.nowMs - (call.sentMs ?? nodes.nowMs) < CALL_MS)
        this.#call(call);
  }

  disconnect(): void {
    const { connection } = this;
    this.connection = undefined;
    this.isLive = false;
    if (connection === undefined) return;
    this.#send(connection, () => {
      connection.feed?.leave();
      connection.live?.leave();
    });
  }

  call(): void {
    const call = { text: this.#world.nextText(this.name) };
    this.#calls.push(call);
    this.#call(call);
  }

  repeat(): void {
    const call = this.#calls.find(({ outcome }) => outcome === "done");
    if (call !== undefined) this.#call(call);
  }

  /** Compares the outcomes of this client's calls with the final board. */
  checkCalls(): void {
    const { entries, name } = this;
    let last = -1;
    for (const { outcome = "unknown", text } of this.#calls) {
      const index = entries.indexOf(text);
      const isWrong = outcome === "done" ? index === -1 && this.#world.isDurable : index !== -1;
      if (outcome !== "unknown" && isWrong)
        this.#world.fail(AT_MOST_ONCE, `${text}: ${outcome}, [${entries}]`);
      if (outcome !== "done" || !this.#world.isDurable) continue;
      if (index < last) this.#world.fail(CALL_ORDER, `${text} is out of order, ${name} has [${entries}]`);
      last = index;
    }
  }

  #isOpen(connection: Connection): boolean {
    return this.connection === connection && connection.server.member.state !== "gone";
  }

  /** A paused server handles the frame when it resumes, and a dead one never. */
  #send({ server }: Connection, handle: () => unknown): void {
    server.member.clock.after(0, handle);
  }

  #call(call: Call): void {
    const { connection } = this;
    if (connection === undefined) return;
    const world = this.#world;
    const { member } = connection.server;
    const { text } = call;
    const ageMs = call.sentMs === undefined ? undefined : world.nodes.nowMs - call.sentMs;
    const sentMs = call.sentMs ?? world.nodes.nowMs;
    call.sentMs = sentMs;
    this.#send(connection, async () => {
      if (connection.live === undefined) return;
      world.see(member.name, `call ${text}, age ${ageMs}`);
      const replied = connection.live.call({ name: "add", input: text, id: text, ageMs }, { id: this.name });
      const { json, status } = await world.inTime(member, text, replied);
      if (!this.#isOpen(connection)) return;
      const outcome = status === "ok" ? "done" : (JSON.parse(json) as { outcome: string }).outcome;
      world.see(member.name, `call ${text}: ${outcome}`);
      if (call.outcome === "done" && outcome === "unknown") world.marks.add("a forgotten repeat is refused");
      if (call.outcome !== undefined) return;
      call.outcome = outcome;
      if (outcome !== "done") {
        world.marks.add(`a call fails: ${outcome}`);
        return world.onFailure(member, `${text}: ${json}`);
      }
      if (ageMs !== undefined) world.marks.add("a repeat succeeds");
      world.calls.push({ text, sentMs, atMs: world.nodes.nowMs });
      if (world.isDurable && this.isLive && !this.entries.includes(text))
        world.fail(INCLUDED, `${text} is not in [${this.entries}]`);
    });
  }

  #onPush(connection: Connection, event: string, json: string): void {
    this.#world.see(connection.server.member.name, `${this.name} gets ${event} ${json.slice(-70)}`);
    const { _cursor, ops, text, value, version } = JSON.parse(json) as Payload;
    if (event === "stale") this.isLive = false;
    else if (event === "value") this.#onValue(connection, value, version);
    else if (event === "patch") {
      this.#world.marks.add("a patch");
      this.#onValue(connection, applyPatch(connection.entries, ops) as string[], version);
    } else {
      if (event === "reset") this.#onReset();
      else this.#onMessage(_cursor, text);
      this.cursor = _cursor;
    }
  }

  #onReset(): void {
    const { isDurable, maySplit, marks, nodes, settings, storedCursors } = this.#world;
    this.messages.clear();
    this.#lastOfWriter.clear();
    this.resetAtMs = nodes.nowMs;
    if (this.cursor === undefined || this.cursor === "") return;
    marks.add("a later reset");
    const isKept = settings.isStored ? storedCursors.has(this.cursor) : settings.historyBytes >= LARGE_LOG;
    if (isKept && isDurable && !maySplit) this.#world.fail(NO_RESET, `${this.name} was at ${this.cursor}`);
  }

  #onMessage(cursor: string, text: string): void {
    const [writer, number] = text.split("#");
    this.#world.checkMessage(this.cursor, cursor, text);
    if (Number(number) <= (this.#lastOfWriter.get(writer) ?? 0))
      this.#world.fail(WRITER_ORDER, `${this.name} gets ${text} after ${[...this.messages]}`);
    this.#lastOfWriter.set(writer, Number(number));
    this.messages.add(text);
  }

  #onValue(connection: Connection, entries: readonly string[], version: string): void {
    const world = this.#world;
    connection.entries = entries;
    this.isLive = !isLower(version, this.#version);
    if (this.isLive) {
      // Without a store, versions of different activations have no order.
      world.checkValue(this.name, entries, world.settings.isStored ? this.entries : []);
      this.entries = entries;
      this.#version = version;
      return;
    }
    world.marks.add("a client holds back an older value");
    world.nodes.clock.after(HOLD_BACK_MS, () => {
      if (this.#isOpen(connection) && !this.isLive) this.connect(connection.server);
    });
  }
}

/** The fields of all events. */
interface Payload {
  readonly _cursor: string;
  readonly text: string;
  readonly value: readonly string[];
  readonly ops: Operation[];
  readonly version: string;
}

function isLower(version: string, known: string): boolean {
  const [[epoch, seq], [knownEpoch, knownSeq]] = [version.split("."), known.split(".")];
  return epoch === knownEpoch ? Number(seq) < Number(knownSeq) : Number(epoch) < Number(knownEpoch);
}
