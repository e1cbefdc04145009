import { CallFailedError, InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { isPid, type NodeId, type Pid } from "../../kernel/ids.ts";
import { monotonicNow, pause } from "../../kernel/time/clock.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { pack } from "../../kernel/values/msgpack.ts";
import { Envelope, Value } from "../../kernel/values/value.ts";
import type { NodeParts } from "../../node/assemble-node.ts";
import type { NodeCore } from "../../node/core.ts";
import type { Address } from "../../node/types.ts";
import type { WaitingOptions } from "../../runtime/types.ts";

/** An encoded item. A small one is a string with one character for each byte, which takes far less memory than a byte array. */
export type Item = string | Uint8Array;

/** Makes `reader` a current reader that needs the items from `at` on, and drops its earlier pulls. Repeating it is harmless. */
export interface Open {
  readonly stream: "open";
  readonly reader: Pid;
  readonly at: number;
}

/** Waits for the batch after the last one that was sent. The reader's loop has taken the items before `at`. Throws the source's error. */
export interface Pull extends Omit<Open, "stream"> {
  readonly stream: "pull";
}

export type Request = Open | Pull | { readonly stream: "cancel" };

/** The answer to `open` and `cancel`. */
export interface Receipt {
  readonly streamPid: Pid;
  /** False if the item at `at` is gone, or the source had ended. */
  readonly isAccepted: boolean;
}

/** The answer to a pull. Without one, or with an unexpected `at`, the reader opens the stream again. */
export interface Batch {
  readonly at: number;
  /** A large byte array comes alone, and is not encoded a second time. */
  readonly items: readonly (Item | { readonly bytes: Uint8Array; readonly isBuffer: boolean })[];
  /** What follows these items. With `more`, the batch was full. */
  readonly next?: "more" | "done" | "cancelled";
}

/** How many pulls a reader keeps in flight once it has got a full batch. */
export const MAX_PULLS = 12;

/** The promised 10 s, and the time in which two nodes meet again. */
export const OUTAGE_MS = 11_000;
export const RETRY_MS = 200;
/** The most that a stall of this node counts towards an outage. */
const MAX_STEP_MS = 1_000;

/** Encodes a message without the checks that users' values need. */
export const packed = (message: Pull | Batch): Value => Value.fromBytes(pack(message));

/** Sends a request that a stream answers at once. @throws InvalidArgumentError if the process is not a stream */
export async function ask(
  { messaging }: NodeParts,
  address: Address,
  request: Exclude<Request, Pull>,
  options: WaitingOptions | undefined,
): Promise<Receipt> {
  try {
    const answer = await messaging.call(address, new Envelope(request), options);
    if (isPid(looseFields<"streamPid">(answer).streamPid)) return answer as Receipt;
  } catch (error) {
    if (!(error instanceof CallFailedError)) throw error;
    // The stream's node has no room for the answer, or for another monitor.
    if (looseFields<"code">(error.cause).code === "LIMIT_EXCEEDED") throw error;
  }
  const message = "The process at this address is not a stream. Start one with node.streams.spawn().";
  throw new InvalidArgumentError("address", address, "the address of a stream", message);
}

/** True if the node has stopped or restarted, and so cannot return. */
export function hasLeft({ machine }: NodeCore, node: NodeId): boolean {
  const cause = machine.downCause(node);
  return cause === "left" || cause === "replaced";
}

/** Waits for a node that is down. Resolves with false if it has left or stays away, or if the signal aborts. */
export async function returns(core: NodeCore, node: NodeId, signal: AbortSignal): Promise<boolean> {
  for (let waitedMs = 0; waitedMs < OUTAGE_MS && !hasLeft(core, node); ) {
    const sinceMs = monotonicNow(core.clock);
    await pause(core.clock, RETRY_MS, signal);
    if (signal.aborted) return false;
    if (core.machine.isUp(node)) return true;
    waitedMs += Math.min(MAX_STEP_MS, monotonicNow(core.clock) - sinceMs);
  }
  return false;
}
