import type { BusConnection } from "../bus/port.ts";
import { type Cancel, type Clock, monotonicNow } from "../kernel/clock.ts";
import type { OutgoingFrame } from "./outgoing-frame.ts";
import { SendWindow, type WindowSettings } from "./send-window.ts";

const BUS_WINDOW: WindowSettings = { minBytes: 64 * 1024, startBytes: 128 * 1024, delayMs: 100 };
const MAX_WINDOW_BYTES = 4 * 1024 * 1024;

/** Far from any limit, the bus is asked this much later: a node that says little does not double its traffic by asking. */
const ASK_AFTER_MS = 100;

/**
 * What was published and not yet confirmed. NATS clients take whatever they are given, without end; asking the server now and
 * then how far it has got is what makes a limit possible.
 */
export class FlushWindow {
  readonly #connection: BusConnection;
  readonly #clock: Clock;
  readonly #askAtBytes: number;
  readonly #onConfirmed: () => void;
  readonly #window = new SendWindow(BUS_WINDOW);
  #frames: OutgoingFrame[] = [];
  /** Goes up when the connection drops: answers about the earlier one are void. */
  #generation = 0;
  #timer: Cancel | undefined;

  constructor(connection: BusConnection, clock: Clock, limitBytes: number, onConfirmed: () => void) {
    this.#connection = connection;
    this.#clock = clock;
    this.#askAtBytes = Math.floor(limitBytes / 4);
    this.#onConfirmed = onConfirmed;
  }

  get bytes(): number {
    return this.#window.bytes;
  }

  /** Bytes ever published. */
  get position(): number {
    return this.#window.position;
  }

  /** False: more data would only wait in the socket, in front of the next heartbeat. */
  get hasRoom(): boolean {
    return this.#window.hasRoom;
  }

  /** How long the oldest unanswered request to the bus has waited. */
  get waitedMs(): number {
    const { askedAtMs } = this.#window;
    return askedAtMs === undefined ? 0 : monotonicNow(this.#clock) - askedAtMs;
  }

  /** See `SendWindow.resize`. */
  resize(excusedMs: number): void {
    if (this.#window.hasProgress) this.#window.resize(monotonicNow(this.#clock), MAX_WINDOW_BYTES, excusedMs);
  }

  sent(frame: OutgoingFrame, bytes: number): void {
    this.#window.add(bytes);
    if (frame.userMessages > 0) {
      frame.sentUpTo = this.#window.position;
      this.#frames.push(frame);
    }
    if (this.#window.shouldAsk || this.#window.unaskedBytes >= this.#askAtBytes) void this.#ask();
    else this.#timer ??= this.#clock.after(ASK_AFTER_MS, this.#askLate);
  }

  /** Resolves when everything sent so far is confirmed; rejects when the connection drops. */
  async confirm(): Promise<void> {
    if (!(await this.#ask())) throw new Error("The connection to the bus was lost.");
  }

  /** The frames with users' messages that may not have arrived, in the order of sending. The window is empty then. */
  takeUnconfirmed(): OutgoingFrame[] {
    const frames = this.#frames;
    this.#frames = [];
    this.#window.reset();
    this.#generation += 1;
    return frames;
  }

  close(): void {
    this.takeUnconfirmed();
    this.#timer?.();
    this.#timer = undefined;
  }

  /** True: confirmed. */
  async #ask(): Promise<boolean> {
    const generation = this.#generation;
    const upTo = this.#window.ask(monotonicNow(this.#clock));
    try {
      await this.#connection.flush();
    } catch {
      // The drop is reported as a status too, which is what is acted on.
      return false;
    }
    if (generation !== this.#generation) return false;
    this.#window.confirm(upTo, monotonicNow(this.#clock));
    const firstOpen = this.#frames.findIndex((frame) => frame.sentUpTo > upTo);
    this.#frames.splice(0, firstOpen === -1 ? this.#frames.length : firstOpen);
    this.#onConfirmed();
    return true;
  }

  readonly #askLate = (): void => {
    this.#timer = undefined;
    if (this.bytes > 0) void this.#ask();
  };
}
