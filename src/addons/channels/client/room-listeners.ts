import { notify } from "./listeners.ts";
import { Damper } from "./timing.ts";

/**
 * A new `reset` listener that replaces one with the same code is a remounted component, or an effect that runs at every render.
 * They look alike. The former needs a `reset`, and each one makes the latter render again. So none is dropped, but while
 * replacements follow within `quietMs`, the pauses grow so fast that such a page loads 9 times in its first hour. A person who
 * remounts a list every few seconds is slower than that, and never waits.
 */
const SWAPS = { growth: 4, maxMs: 86_400_000, quietMs: 2_000 };

export type Message = readonly [event: string, payload: object];
type Listener = (payload: object) => void;

/** The place of a listener. One that is removed passes it on to the next with its event and code in the same turn. */
interface Slot {
  readonly event: string;
  /** The event and the source text of the listener. */
  readonly key: string;
  listener?: Listener | undefined;
}

/** The event listeners of a room. Those that come after its `reset` are given what a first join would bring. */
export class RoomListeners {
  /** The `reset`, and the recent messages. Empty before a `reset`. */
  opening: Message[] = [];
  readonly #slots = new Set<Slot>();
  /** The slots that wait for the opening. */
  readonly #late = new Set<Slot>();
  readonly #catchUps = new Damper(() => this.catchUp());
  /** The slots that have changed in this turn, each with the listener that it had before. */
  readonly #changed = new Map<Slot, Listener | undefined>();
  /** The slots that wait for the opening after a replacement. They get messages meanwhile, since each may cause a render. */
  readonly #owed = new Set<Slot>();
  readonly #swaps = new Damper(() => this.#reopen(), SWAPS);

  /** @param release called once, when the listener is removed */
  add(event: string, listener: Listener, release: () => void): () => void {
    const key = event + listener;
    const vacant = [...this.#changed.keys()].find((each) => each.key === key && !each.listener);
    const slot = vacant ?? { event, key };
    let isGone = false;
    this.#slots.add(slot);
    this.#fill(slot, listener);
    if (!vacant) this.#addLate(slot);
    return () => {
      if (isGone) return;
      isGone = true;
      this.#fill(slot);
      release();
    };
  }

  restart(): void {
    this.opening = [];
    this.#late.clear();
    this.#catchUps.cancel();
    this.#owed.clear();
    this.#swaps.cancel();
  }

  catchUp(): void {
    if (this.#late.size === 0) return;
    const late = [...this.#late];
    this.#late.clear();
    this.emit(this.opening, late);
  }

  emit(messages: readonly Message[], slots = [...this.#slots]): void {
    // A listener that closes or reconnects the client replaces the opening.
    const { opening } = this;
    for (const [name, payload] of messages)
      for (const { event, listener } of slots)
        if (listener && name === event && this.opening === opening) notify(listener, payload);
  }

  #addLate(slot: Slot): void {
    if (!this.opening.some(([name]) => name === slot.event)) return;
    this.#late.add(slot);
    this.#catchUps.ask();
  }

  #fill(slot: Slot, listener?: Listener): void {
    if (this.#changed.size === 0) void Promise.resolve().then(() => this.#endTurn());
    if (!this.#changed.has(slot)) this.#changed.set(slot, slot.listener);
    slot.listener = listener;
  }

  #endTurn(): void {
    const fresh = [...this.#changed].filter(([{ listener }, former]) => listener && listener !== former);
    for (const [slot] of this.#changed)
      if (!slot.listener) for (const set of [this.#slots, this.#owed]) set.delete(slot);
    this.#changed.clear();
    const resets = fresh.filter(([{ event }]) => event === "reset");
    if (resets[0] && this.opening[0])
      for (const [slot, former] of fresh)
        if (resets.some(([, each]) => each)) this.#owed.add(slot);
        else if (former) this.#addLate(slot);
    if (this.#owed.size > 0) this.#swaps.ask();
    else this.#swaps.cancel();
  }

  #reopen(): void {
    const slots = [...this.#owed];
    this.#owed.clear();
    // A `reset` may empty a list that only an older listener can fill again.
    const needsAll = this.opening[1] && slots.every(({ event }) => event === "reset");
    this.emit(this.opening, needsAll ? undefined : slots);
  }
}
