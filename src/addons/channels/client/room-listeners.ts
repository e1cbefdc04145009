import { Damper } from "./damper.ts";
import { notify } from "./listeners.ts";
import { stopwatch } from "./timing.ts";

/**
 * New listeners for `reset` and for messages that replace others are a remounted component, or an effect that runs at every render.
 * Each `reset` would make the latter render again. So they get none within `RENDER_MS` of the last replacement, after `MAX_SWAPS`
 * such quick ones, or after `MAX_SWAPS` replacements without a pause of `QUIET_MS`.
 */
const MAX_SWAPS = 2;
const RENDER_MS = 500;
const QUIET_MS = 5_000;

export type Message = readonly [event: string, payload: object];
type Listener = (payload: object) => void;

/** The place of a listener. One that is removed passes it on to the next that is added for its event in the same turn. */
interface Slot {
  readonly event: string;
  listener?: Listener | undefined;
}

/** The event listeners of a room. Those that come after its `reset` are given what a first join would bring. */
export class RoomListeners {
  /** The `reset`, and the recent messages. Empty before a `reset`. */
  opening: Message[] = [];
  /** The quick replacements since the room was joined. */
  renders = 0;
  readonly #slots = new Set<Slot>();
  /** The slots that wait for the opening. */
  readonly #late = new Set<Slot>();
  readonly #catchUps = new Damper(() => this.catchUp());
  /** The slots that have changed in this turn, each with the listener that it had before. */
  readonly #changed = new Map<Slot, Listener | undefined>();
  #swaps = 0;
  #sinceSwapMs = () => QUIET_MS;

  /** @param release called once, when the listener is removed */
  add(event: string, listener: Listener, release: () => void): () => void {
    const vacant = [...this.#changed.keys()].find((each) => each.event === event && !each.listener);
    const slot = vacant ?? { event };
    let isRemoved = false;
    this.#slots.add(slot);
    this.#fill(slot, listener);
    if (!vacant) this.#addLate(slot);
    return () => {
      if (isRemoved) return;
      isRemoved = true;
      this.#fill(slot);
      release();
    };
  }

  restart(): void {
    this.opening = [];
    this.#late.clear();
    this.#catchUps.cancel();
  }

  catchUp(): void {
    const late = [...this.#late];
    this.#late.clear();
    if (late.length > 0) this.emit(this.opening, late);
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
    for (const [slot] of this.#changed) if (!slot.listener) this.#slots.delete(slot);
    this.#changed.clear();
    const kinds = new Set(fresh.map(([{ event }]) => event === "reset"));
    if (kinds.size < 2 || !fresh.some(([, former]) => former)) return;
    const sinceMs = this.#sinceSwapMs();
    this.#sinceSwapMs = stopwatch();
    this.#swaps = sinceMs < QUIET_MS ? this.#swaps + 1 : 1;
    if (sinceMs < RENDER_MS) this.renders++;
    else if (this.#swaps <= MAX_SWAPS && this.renders < MAX_SWAPS)
      for (const [slot, former] of fresh) if (former) this.#addLate(slot);
  }
}
