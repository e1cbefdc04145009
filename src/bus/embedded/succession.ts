import { MalformedError } from "../../kernel/errors/malformed.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { pack, unpack } from "../../kernel/values/msgpack.ts";

// When a host shuts down gracefully, it hands over its service's state:
// 1. The host asks all nodes for a successor. Each replies with the time on its own clock.
// 2. The first node to reply is the successor. The service stops, and only the successor receives its state.
// 3. The host announces the successor and closes. The other nodes leave the port to the successor for a while.
// Another process may still become the host and exit before the successor starts, so the successor tracks the state's maximum
// age.

/** The subject on which the host asks for and announces its successor, and nodes their `SharedClock`. All nodes subscribe to it. */
export const SUCCESSION_SUBJECT = "$ROLLCALL.SUCCESSION";

/** The subject on which nodes volunteer as successor. Messages go to the host, and to no client. */
export const CANDIDATES_SUBJECT = "$ROLLCALL.HEIRS";

/** The message on `SUCCESSION_SUBJECT` that asks for a successor. */
export const SUCCESSOR_REQUEST = pack([]);

/** How long the other nodes leave the port to the successor. The wait is wasted only if the successor dies during it. */
const SUCCESSOR_HEAD_START_MS = 500;

/** The service state received from the previous host. */
export interface HostHandover {
  readonly estate: Uint8Array;
  /** An upper bound on the time since the previous host's service stopped. */
  readonly ageMs: number;
}

interface HandoverMessages {
  readonly subject: string;
  readonly data: Uint8Array;
  /** The announcement of the successor, to publish on `SUCCESSION_SUBJECT`. */
  readonly announcement: Uint8Array;
}

/** Returns a node's own subject on the embedded bus. It is used only for liveness probes and to receive a handover. */
export function presenceSubjectOf(clientName: string): string {
  return `$ROLLCALL.CLIENT.${Buffer.from(clientName).toString("base64url")}`;
}

/** @returns the handover messages for the node that sent `answer`, or undefined if the answer is malformed */
export function encodeHandover(answer: Uint8Array, state: Uint8Array): HandoverMessages | undefined {
  const [name, answeredAtMs] = fieldsOf(answer);
  if (typeof name !== "string" || typeof answeredAtMs !== "number") return undefined;
  return { subject: presenceSubjectOf(name), data: pack([answeredAtMs, state]), announcement: pack([name]) };
}

/** One node's side of the host handover. */
export class SuccessorCandidate {
  readonly #name: string;
  readonly #presence: string;
  readonly #clock: Clock;
  readonly #answer: (data: Uint8Array) => void;
  readonly #onTime: (announcedMs: number) => void;
  #handover: { readonly state: Uint8Array; readonly answeredAtMs: number } | undefined;
  #waitsUntilMs = 0;

  constructor(
    name: string,
    clock: Clock,
    answer: (data: Uint8Array) => void,
    onTime: (announcedMs: number) => void,
  ) {
    this.#name = name;
    this.#presence = presenceSubjectOf(name);
    this.#clock = clock;
    this.#answer = answer;
    this.#onTime = onTime;
  }

  /** True while the port is left to another node that was chosen as successor. */
  get hasToWait(): boolean {
    return this.#nowMs < this.#waitsUntilMs;
  }

  get isSuccessor(): boolean {
    return this.#handover !== undefined;
  }

  /** @returns false if the message is not part of the handover protocol */
  handleMessage(subject: string, data: Uint8Array): boolean {
    if (subject === SUCCESSION_SUBJECT) {
      const [successor] = fieldsOf(data);
      if (successor === undefined) this.#answer(pack([this.#name, this.#nowMs]));
      else if (typeof successor === "number") this.#onTime(successor);
      else if (successor !== this.#name) this.#waitsUntilMs = this.#nowMs + SUCCESSOR_HEAD_START_MS;
      return true;
    }
    if (subject !== this.#presence) return false;
    const [answeredAtMs, state] = fieldsOf(data);
    if (typeof answeredAtMs === "number" && state instanceof Uint8Array)
      this.#handover = { answeredAtMs, state };
    return true;
  }

  /** Returns the received state only once, so that it cannot be reused after it has become stale. */
  takeHandover(): HostHandover | undefined {
    const handover = this.#handover;
    this.#handover = undefined;
    return handover && { estate: handover.state, ageMs: this.#nowMs - handover.answeredAtMs };
  }

  get #nowMs(): number {
    return this.#clock.now().monotonicMs;
  }
}

/** Returns no fields for malformed data, because any client of the bus can publish to these subjects. */
function fieldsOf(data: Uint8Array): readonly unknown[] {
  try {
    const fields = unpack(data);
    return Array.isArray(fields) ? fields : [];
  } catch (error) {
    if (error instanceof MalformedError) return [];
    throw error;
  }
}
