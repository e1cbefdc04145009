import { type Message, RoomListeners } from "./room-listeners.ts";
import { Topic } from "./topic.ts";

/** How long a room that had a presence list waits for the next one after a join. */
const PRESENCE_MS = 3_000;

/** The topic of a `channel` route: its events, and the position in its history. */
export class RoomTopic extends Topic {
  readonly isRoom = true;
  readonly handle = {
    ...this.presence.store,
    on: (event: string, listener: (payload: object) => void) =>
      this.#listeners.add(event, listener, this.use()),
    push: (event: string, input: unknown = {}) => this.request(event, input),
  };
  readonly #listeners = new RoomListeners();
  #cursor: unknown;
  /** True if a history message arrived while the topic had no users. The cursor stays before that message. */
  #hasSkipped = false;
  /** The most recent messages that any caller has asked for, and the number that the last join asked for. */
  #recent = 0;
  #sentRecent = 0;

  /** @throws TypeError */
  askForRecent(count: number): void {
    if (!Number.isSafeInteger(count) || count < 0)
      throw new TypeError("recent must be a whole number from 0.");
    this.#recent = Math.max(this.#recent, count);
    this.review();
  }

  protected override get wantsMore(): boolean {
    return this.#recent > this.#sentRecent;
  }

  protected joinParams(): object {
    // The server sends recent messages only after a `reset`.
    if (this.wantsMore) this.forget(true);
    this.#sentRecent = this.#recent;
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
    const listeners = this.#listeners;
    // The cursor goes too. If this `reset` is skipped, the next join must bring another.
    if (event === "reset") this.forget(true);
    // A listener that got this message during the pause would get it again with the recent ones.
    else listeners.catchUp(cursor !== undefined && this.#recent > 0);
    if (!this.isJoined) return;
    if (cursor !== undefined) {
      this.#hasSkipped ||= this.isIdle;
      if (this.#hasSkipped) return;
      this.#cursor = cursor;
      const kept = event === "phx_cursor" ? (body["skipped"] as Message | undefined) : message;
      const { opening } = listeners;
      if (kept && (event === "reset" || opening.length > 0)) opening.push(kept);
      if (opening.length > this.#recent + 1) opening.splice(1, 1);
    }
    listeners.deliver(message, cursor);
  }

  protected override resumed(): void {
    if (this.#hasSkipped) this.join();
  }

  /** The next user starts with a `reset`, like the first. */
  protected override left(): void {
    this.forget();
  }

  protected forget(keepsCursors = false): void {
    this.#cursor = undefined;
    this.#listeners.restart(keepsCursors);
  }
}
