import type { Connection } from "./connection.ts";
import { Damper } from "./damper.ts";
import { Listeners } from "./listeners.ts";
import { stopwatch } from "./timing.ts";
import { Topic } from "./topic.ts";

/** How long a room that had a presence list waits for the next one after a join. */
const PRESENCE_MS = 3_000;

/**
 * A listener that replaces another in the same turn is a new component, or an effect that runs at every render. Each `reset` would
 * make the latter render again, so only this many replacements get one, until there has been none for `QUIET_MS`.
 */
const MAX_SWAPS = 2;
const QUIET_MS = 5_000;

type Message = readonly [event: string, payload: object];

/** The topic of a `channel` route: its events, and the position in its history. */
export class RoomTopic extends Topic {
  readonly handle = {
    ...this.presence.store,
    on: (event: string, listener: (payload: object) => void) => this.#on(event, listener),
    push: (event: string, input: unknown = {}) => this.request(event, input),
  };
  readonly #listeners = new Listeners<Message>();
  #cursor: unknown;
  /** True if a history message arrived while the topic had no users. The cursor stays before that message. */
  #hasSkipped = false;
  /** The most recent messages that any caller has asked for, and the number that the last join asked for. */
  #recent = 0;
  #joinedRecent = 0;
  /** What a first join would bring now: the `reset`, and the recent messages. Empty before a `reset`. */
  #opening: Message[] = [];
  /** The listeners that came after the `reset`, until they have been given the opening. */
  #late = new Listeners<Message>();
  readonly #catchUps = new Damper(() => this.#catchUp());

  /** The events that have lost a listener in this turn which had been given the opening. */
  readonly #removed = new Set<string>();
  #isCounted = false;
  /** The recent turns in which a listener was replaced. */
  #swaps = 0;
  #quietMs = stopwatch();

  constructor(connection: Connection, name: string) {
    super(connection, name, false);
  }

  /** @throws TypeError */
  askForRecent(count: number): void {
    if (!Number.isSafeInteger(count) || count < 0)
      throw new TypeError("recent must be a whole number from 0.");
    this.#recent = Math.max(this.#recent, count);
    this.review();
  }

  protected override get wantsMore(): boolean {
    return this.#recent > this.#joinedRecent;
  }

  protected joinParams(): object {
    // The server sends recent messages only after a `reset`.
    if (this.wantsMore) this.forget();
    this.#joinedRecent = this.#recent;
    return {
      ...(this.#cursor !== undefined && { since: this.#cursor }),
      ...(this.#recent > 0 && { _recent: this.#recent }),
    };
  }

  protected joined(): void {
    this.#hasSkipped = false;
    if (this.presence.isTracked) this.joinTimer.set(PRESENCE_MS, () => this.presence.overdue());
    this.presence.admitted();
  }

  protected message(event: string, body: Record<string, unknown>): void {
    const { _cursor: cursor, ...rest } = body;
    const message: Message = [event, cursor === undefined ? body : rest];
    if (event === "reset") this.#late = new Listeners();
    else this.#catchUp();
    if (!this.isJoined) return;
    if (cursor !== undefined) {
      this.#hasSkipped ||= this.isIdle;
      if (this.#hasSkipped) return;
      this.#cursor = cursor;
      const kept = event === "phx_cursor" ? (body["skipped"] as Message | undefined) : message;
      if (event === "reset") this.#opening = [message];
      else if (kept !== undefined && this.#opening.length > 0 && this.#opening.push(kept) > this.#recent + 1)
        this.#opening.splice(1, 1);
    }
    this.#emit(this.#listeners, [message]);
  }

  protected override resumed(): void {
    if (this.#hasSkipped) this.join();
  }

  /** The next user starts with a `reset`, like the first. */
  protected override left(): void {
    this.forget();
  }

  protected forget(): void {
    this.#cursor = undefined;
    this.#opening = [];
    this.#late = new Listeners();
    this.#catchUps.cancel();
  }

  #on(event: string, listener: (payload: object) => void): () => void {
    const onMessage = ([name, payload]: Message) => name === event && listener(payload);
    const stop = this.listen(this.#listeners, onMessage);
    const isLate = this.#opening.some(([name]) => name === event) && !this.#isRepeatedEffect(event);
    const cancel = isLate ? this.#late.add(onMessage) : undefined;
    const late = this.#late;
    if (isLate) this.#catchUps.ask();
    return () => {
      // A listener that is still waiting passes its turn on to its replacement.
      if (!cancel?.() || late !== this.#late) this.#noteRemoved(event);
      stop();
    };
  }

  #noteRemoved(event: string): void {
    this.#removed.add(event);
    void Promise.resolve().then(() => {
      this.#removed.clear();
      this.#isCounted = false;
    });
  }

  #isRepeatedEffect(event: string): boolean {
    if (!this.#removed.has(event)) return false;
    if (this.#quietMs() > QUIET_MS) this.#swaps = 0;
    if (!this.#isCounted) this.#swaps++;
    this.#isCounted = true;
    this.#quietMs = stopwatch();
    return this.#swaps > MAX_SWAPS;
  }

  #catchUp(): void {
    const late = this.#late;
    if (late.isEmpty) return;
    this.#late = new Listeners();
    this.#emit(late, this.#opening);
  }

  #emit(listeners: Listeners<Message>, messages: readonly Message[]): void {
    // A listener that closes or reconnects the client replaces the opening.
    const opening = this.#opening;
    for (const message of messages) listeners.emit(message, () => this.#opening === opening);
  }
}
