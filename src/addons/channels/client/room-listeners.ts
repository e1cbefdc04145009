import { notify } from "./state.ts";
import { Budget, Timer } from "./timing.ts";

/** Further replays wait, because a `reset` can make a page render, and a render can add a `reset` listener. */
const REPLAYS = { eachMs: 2_000, burstMs: 6_000 } as const;
const MAX_CURSORS = 1_000;

export type Message = readonly [event: string, payload: object];

interface Entry {
  readonly event: string;
  readonly listener: (payload: object) => void;
  /** The last messages that it got while the room had no `reset` listener. Raising `recent` must not repeat them. */
  readonly cursors: Set<unknown>;
  awaitsReplay?: boolean;
}

/** The event listeners of a room. A new `reset` listener, and those added in its turn, get what a first join would bring. */
export class RoomListeners {
  /** The `reset`, and the recent messages. Empty before a `reset`. */
  opening: Message[] = [];
  readonly #entries = new Set<Entry>();
  /** The entries at the start of this turn, if it has changed them. */
  #before: Set<Entry> | undefined;
  readonly #replays = new Budget();
  readonly #timer = new Timer();

  /** @param release called once, when the listener is removed */
  add(event: string, listener: Entry["listener"], release: () => void): () => void {
    const entry = { event, listener, cursors: new Set() };
    this.#beginTurn();
    this.#entries.add(entry);
    return () => {
      this.#beginTurn();
      if (this.#entries.delete(entry)) release();
    };
  }

  restart(keepsCursors: boolean): void {
    if (!keepsCursors) for (const { cursors } of this.#entries) cursors.clear();
    this.opening = [];
    this.#before = undefined;
    this.#stopWaiting();
  }

  /** Replays the opening to the listeners that wait for it, now or after the pause. */
  catchUp(skipsPause = false): void {
    this.#endTurn();
    const entries = [...this.#entries];
    if (!entries.some(({ awaitsReplay }) => awaitsReplay)) return;
    const waitMs = this.#replays.take(REPLAYS.eachMs, REPLAYS.burstMs);
    if (waitMs > 0 && !skipsPause) this.#timer.set(waitMs, () => this.catchUp());
    else {
      const others = new Set(entries.filter(({ awaitsReplay }) => !awaitsReplay));
      this.#stopWaiting();
      this.#emit(this.opening, others);
    }
  }

  deliver(message: Message, cursor: unknown): void {
    const entries = [...this.#entries];
    const except = new Set(entries.filter(({ cursors }) => cursors.has(cursor)));
    if (cursor !== undefined && !entries.some(({ event }) => event === "reset"))
      for (const { cursors, event } of entries)
        if (event === message[0] && cursors.add(cursor).size > MAX_CURSORS)
          cursors.delete(cursors.values().next().value);
    this.#emit([message], except);
  }

  #emit(messages: readonly Message[], except: ReadonlySet<Entry>): void {
    // A listener that closes or reconnects the client replaces the opening.
    const { opening } = this;
    for (const [event, payload] of messages)
      for (const entry of [...this.#entries].filter((each) => each.event === event && !except.has(each)))
        if (this.#entries.has(entry) && this.opening === opening) notify(entry.listener, payload);
  }

  #stopWaiting(): void {
    for (const entry of this.#entries) entry.awaitsReplay = false;
    this.#timer.clear();
  }

  #beginTurn(): void {
    if (this.#before || this.opening.length === 0) return;
    this.#before = new Set(this.#entries);
    void Promise.resolve().then(() => this.#endTurn());
  }

  #endTurn(): void {
    const before = this.#before;
    if (!before) return;
    this.#before = undefined;
    const added = [...this.#entries].filter((entry) => !before.has(entry));
    const removed = [...before].filter((entry) => !this.#entries.has(entry));
    const isNew = ({ listener }: Entry): boolean => !removed.some((each) => each.listener === listener);
    const hasNewReset = added.some((entry) => entry.event === "reset" && isNew(entry));
    // A function that is added again has had the messages. It needs them again only if its own `reset` may have been replaced.
    const hasRemovedReset = removed.some(({ event }) => event === "reset");
    // A render may replace a listener before its replay.
    for (const entry of added)
      entry.awaitsReplay =
        (hasNewReset && (hasRemovedReset || isNew(entry))) ||
        removed.some((each) => each.awaitsReplay && each.event === entry.event);
    if (![...this.#entries].some((each) => each.awaitsReplay && each.event === "reset")) this.#stopWaiting();
    else this.#timer.set(0, () => this.catchUp());
  }
}
