import type { NodeId, Pid } from "../../kernel/ids.ts";
import { bufferBytesOf, LONG_BUFFER, wideTextBytes } from "../../kernel/memory/memory-estimate.ts";
import { type Copier, queuedCopierOf } from "../../kernel/values/queued-copier.ts";
import { Value } from "../../kernel/values/value.ts";
import type { CallChain } from "../../wire/call-chain.ts";
import type { RouteMark } from "../../wire/message-wire.ts";
import { copyOf, isShared, type MessageTrace, type Payload } from "../../wire/payload.ts";
import type { ReplyTo } from "../calls/reply.ts";

/** The memory overhead of a delivery, excluding its message. A call also has a reply, promises and table entries. */
const OVERHEAD_BYTES = { message: 96, call: 768 } as const;

/** What a byte array takes on the heap, however short it is. A flood of small ones would otherwise take thrice its estimate. */
const BYTE_ARRAY_BYTES = 200;

/** The route on which a message to a strict name or a singleton came. If the process will not handle it, it goes back there. */
export interface Origin extends RouteMark {
  readonly node: NodeId;
}

/** One message queued for the handler of one process, or for all group members on this node. */
export class Delivery {
  declare readonly from: Pid | undefined;
  /** The reply channel of a call. Undefined for a one-way message. */
  declare readonly reply: ReplyTo | undefined;
  /** The strict name that the message was sent to. The handler runs only if the process still holds that name at that time. */
  declare readonly strictKey: string | undefined;
  /** The callers that may be waiting for the answer. */
  declare readonly chain: CallChain | undefined;
  declare readonly trace: MessageTrace | undefined;
  declare readonly origin: Origin | undefined;
  /** The estimated memory of this delivery. */
  declare bytes: number;
  /** True if the call arrived so late that its cancellation may already be waiting, unread, in the socket. */
  isLate = false;
  /** True if the `onStop` of an object waits for the reply. */
  isForOnStop = false;
  /** True if a drain has refused this routed send, which only waits for its turn to go back. */
  declare isRefused?: true;
  /** The topic of a broadcast, if its receivers subscribe to a prefix. */
  declare topic?: string;
  /** How many gaps the node had seen when this broadcast arrived, if any. */
  declare gaps?: number;
  /** How many mailboxes and handlers reference this delivery. Its memory is counted once. */
  holders = 0;
  /** How much of that memory counts against the reserve of the `InboundBudget`. */
  declare reserveBytes?: number;
  /** The part of `bytes` that lies outside the heap. Not set for calls, whose bytes may be arguments that a method decodes. */
  declare bufferBytes?: number;
  #content: unknown;
  #isCopied = false;

  /** Creates a delivery for one receiver. */
  constructor(
    { bytes, content, trace }: Payload,
    from: Pid | undefined,
    strictKey?: string,
    reply?: ReplyTo,
    chain?: CallChain,
    origin?: Origin,
  ) {
    this.#content = isShared(content) ? content : copyOf(content);
    this.bytes = bytes + (reply === undefined ? OVERHEAD_BYTES.message : OVERHEAD_BYTES.call);
    if (content instanceof Uint8Array) this.bytes += BYTE_ARRAY_BYTES;
    else if (typeof content === "string") this.bytes += wideTextBytes(content);
    this.from = from;
    this.strictKey = strictKey;
    this.reply = reply;
    this.chain = chain;
    this.trace = trace;
    this.origin = origin;
    if (bytes >= LONG_BUFFER && reply === undefined) noteBuffers(this, content);
  }

  /** Creates a delivery for several receivers. An unshareable message is queued once, and copied as each handler starts. */
  static forMany(payload: Payload, from: Pid | undefined, receivers: number): Delivery {
    const { bytes, content, trace } = payload;
    if (receivers === 1 || isShared(content)) return new Delivery(payload, from);
    const delivery = new Delivery({ bytes, content: undefined, trace }, from);
    // In both cases the content is a view into a frame's buffer, which does not live long enough.
    delivery.#content = content instanceof Value ? queuedCopierOf(content) : copyOf(content);
    if (content instanceof Uint8Array) delivery.bytes += BYTE_ARRAY_BYTES;
    if (bytes >= LONG_BUFFER) noteBuffers(delivery, content);
    delivery.#isCopied = true;
    return delivery;
  }

  /** Drops the message to free its memory. Only for `Mailbox`, which accounts for that memory. */
  discard(): void {
    this.#content = undefined;
    this.bytes = 0;
  }

  /** The decoded, read-only message. */
  get message(): unknown {
    const content = this.#content;
    if (!this.#isCopied) return content;
    return content instanceof Uint8Array ? copyOf(content) : (content as Copier).copy();
  }
}

function noteBuffers(delivery: Delivery, content: unknown): void {
  let bufferBytes = 0;
  if (content instanceof Uint8Array) bufferBytes = bufferBytesOf(content);
  else if (content instanceof Value) bufferBytes = content.bufferBytes ?? 0;
  if (bufferBytes > 0) delivery.bufferBytes = bufferBytes;
}

export function originOf(node: NodeId, mark: RouteMark | undefined): Origin | undefined {
  return mark && { node, route: mark.route, wasHeld: mark.wasHeld };
}
