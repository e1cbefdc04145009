import type { Clock } from "../../kernel/clock.ts";
import { MalformedError } from "../../kernel/malformed.ts";
import { pack, unpack } from "../../kernel/msgpack.ts";

// When a host shuts down gracefully, it hands over its service's state:
// 1. The host asks all nodes for a successor. Each replies with the time on its own clock.
// 2. The first node to reply is the successor. The service stops, and only the successor receives its state.
// 3. The host announces the successor and closes. The other nodes leave the port to the successor for a while.
// Another process may still become the host and exit before the successor starts, so the successor tracks the state's maximum
// age.

/** The subject on which the host asks for and announces its successor. Every node on the embedded bus subscribes to it. */
export const SUCCESSION = "$ROLLCALL.SUCCESSION";

/** The subject on which nodes volunteer as successor. Messages go to the host, and to no client. */
export const HEIRS = "$ROLLCALL.HEIRS";

/** The message on `SUCCESSION` that asks for a successor. */
export const QUESTION = pack([]);

/** How long the other nodes leave the port to the successor. The wait is wasted only if the successor dies during it. */
const PRECEDENCE_MS = 500;

/** The service state received from the previous host. */
export interface Legacy {
  readonly estate: Uint8Array;
  /** An upper bound on the time since the previous host's service stopped. */
  readonly ageMs: number;
}

export interface Will {
  readonly subject: string;
  readonly data: Uint8Array;
  /** The announcement of the successor, to publish on `SUCCESSION`. */
  readonly heir: Uint8Array;
}

/** Returns a node's own subject on the embedded bus. It is used only for liveness probes and to receive a handover. */
export function presenceOf(clientName: string): string {
  return `$ROLLCALL.CLIENT.${Buffer.from(clientName).toString("base64url")}`;
}

/** @returns the handover messages for the node that sent `answer`, or undefined if the answer is malformed */
export function writeWill(answer: Uint8Array, estate: Uint8Array): Will | undefined {
  const [name, answeredAtMs] = fieldsOf(answer);
  if (typeof name !== "string" || typeof answeredAtMs !== "number") return undefined;
  return { subject: presenceOf(name), data: pack([answeredAtMs, estate]), heir: pack([name]) };
}

/** One node's side of the host handover. */
export class Heir {
  readonly #name: string;
  readonly #presence: string;
  readonly #clock: Clock;
  readonly #answer: (data: Uint8Array) => void;
  #will: { readonly estate: Uint8Array; readonly answeredAtMs: number } | undefined;
  #waitsUntilMs = 0;

  constructor(name: string, clock: Clock, answer: (data: Uint8Array) => void) {
    this.#name = name;
    this.#presence = presenceOf(name);
    this.#clock = clock;
    this.#answer = answer;
  }

  /** True while the port is left to another node that was chosen as successor. */
  get hasToWait(): boolean {
    return this.#nowMs < this.#waitsUntilMs;
  }

  /** @returns false if the message is not part of the handover protocol */
  take(subject: string, data: Uint8Array): boolean {
    if (subject === SUCCESSION) {
      const [heir] = fieldsOf(data);
      if (heir === undefined) this.#answer(pack([this.#name, this.#nowMs]));
      else if (heir !== this.#name) this.#waitsUntilMs = this.#nowMs + PRECEDENCE_MS;
      return true;
    }
    if (subject !== this.#presence) return false;
    const [answeredAtMs, estate] = fieldsOf(data);
    if (typeof answeredAtMs === "number" && estate instanceof Uint8Array)
      this.#will = { answeredAtMs, estate };
    return true;
  }

  /** Returns the received state only once, so that it cannot be reused after it has become stale. */
  inherit(): Legacy | undefined {
    const will = this.#will;
    this.#will = undefined;
    return will && { estate: will.estate, ageMs: this.#nowMs - will.answeredAtMs };
  }

  get #nowMs(): number {
    return this.#clock.now().monotonicMs;
  }
}

/** Returns no fields for malformed data, because any program on this machine can publish to these subjects. */
function fieldsOf(data: Uint8Array): readonly unknown[] {
  try {
    const fields = unpack(data);
    return Array.isArray(fields) ? fields : [];
  } catch (error) {
    if (error instanceof MalformedError) return [];
    throw error;
  }
}
