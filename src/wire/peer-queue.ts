import type { NodeId } from "../kernel/ids.ts";
import type { OutgoingFrame } from "./outgoing-frame.ts";
import { SendWindow, type WindowSettings } from "./send-window.ts";

/** Larger than the window of the connection, so that a slow link to the bus does not make every peer look slow. */
const PEER_WINDOW: WindowSettings = { minBytes: 128 * 1024, startBytes: 256 * 1024, delayMs: 200 };

/** A frame that waits for room in a window. A broadcast is one entry in the queues of all its receivers. */
export interface QueuedFrame {
  readonly frame: OutgoingFrame;
  /** Rises from each queued frame to the next. */
  readonly number: number;
  /** What it counts against `limits.outboundBytes`. */
  readonly bytes: number;
  readonly queuedAtTick: number;
  /** How many queues still hold it. */
  holders: number;
}

interface Link {
  readonly entry: QueuedFrame;
  next: Link | undefined;
}

/** The frames that wait for one peer, in order, and the window of what it has not acknowledged. */
export class PeerQueue {
  readonly node: NodeId;
  /** Undefined: the peer runs an earlier version, which acknowledges nothing. */
  readonly window: SendWindow | undefined;
  bytes = 0;
  /** When its first frame last waited for this peer's window, and not only for the bus. */
  blockedAtTick = Number.NEGATIVE_INFINITY;
  /** Ticks for which it has been blocked without an acknowledgement. */
  silentTicks = 0;
  /** When a message for it was last refused or dropped. */
  overflowedAtTick = Number.NEGATIVE_INFINITY;
  #first: Link | undefined;
  #last: Link | undefined;

  /** @param position where its window starts. Undefined: it has none */
  constructor(node: NodeId, position: number | undefined) {
    this.node = node;
    this.window = position === undefined ? undefined : new SendWindow(PEER_WINDOW, position);
  }

  get first(): QueuedFrame | undefined {
    return this.#first?.entry;
  }

  get hasRoom(): boolean {
    return this.window === undefined || this.window.hasRoom;
  }

  push(entry: QueuedFrame): void {
    const link = { entry, next: undefined };
    if (this.#last === undefined) this.#first = link;
    else this.#last.next = link;
    this.#last = link;
    this.bytes += entry.bytes;
    entry.holders += 1;
  }

  shift(): void {
    if (this.#first === undefined) return;
    const { entry, next } = this.#first;
    this.bytes -= entry.bytes;
    entry.holders -= 1;
    this.#first = next;
    if (next !== undefined) return;
    this.#last = undefined;
    this.blockedAtTick = Number.NEGATIVE_INFINITY;
    this.overflowedAtTick = Number.NEGATIVE_INFINITY;
  }

  *[Symbol.iterator](): Iterator<QueuedFrame> {
    for (let link = this.#first; link !== undefined; link = link.next) yield link.entry;
  }
}
