import type { HostReply } from "./messages.ts";
import type { Turn } from "./turn.ts";

export type QueuedCall = Pick<Turn, "bytes" | "caller" | "chain" | "refuse" | "span">;

/** The requests that wait for one object while it starts, runs or stops, the next one first. */
export class TurnQueue<T extends QueuedCall = Turn> {
  readonly #turns: T[] = [];
  #bytes = 0;

  get length(): number {
    return this.#turns.length;
  }

  /** Total size of the queued arguments. A call releases them only after it has left the queue. */
  get bytes(): number {
    return this.#bytes;
  }

  get first(): T | undefined {
    return this.#turns[0];
  }

  [Symbol.iterator](): Iterator<T> {
    return this.#turns.values();
  }

  find(matches: (turn: T) => unknown): T | undefined {
    return this.#turns.find(matches);
  }

  some(matches: (turn: T) => unknown): boolean {
    return this.#turns.some(matches);
  }

  push(turn: T): void {
    this.#turns.push(turn);
    this.#bytes += turn.bytes ?? 0;
  }

  unshift(turn: T): void {
    this.#turns.unshift(turn);
    this.#bytes += turn.bytes ?? 0;
  }

  shift(): T | undefined {
    this.#bytes -= this.first?.bytes ?? 0;
    return this.#turns.shift();
  }

  takeAll(): readonly T[] {
    this.#bytes = 0;
    return this.#turns.splice(0);
  }

  /** Removes and refuses a request, if it is still queued. */
  refuse(turn: QueuedCall, reply: HostReply): void {
    const index = this.#turns.indexOf(turn as T);
    if (index === -1) return;
    this.#turns.splice(index, 1);
    this.#bytes -= turn.bytes ?? 0;
    turn.refuse(reply);
  }

  refuseWhere(matches: (turn: T) => boolean, reply: HostReply): void {
    for (const turn of this.takeAll())
      if (matches(turn)) turn.refuse(reply);
      else this.push(turn);
  }
}
