import type { Pid } from "../kernel/ids.ts";
import { Value } from "../kernel/value.ts";
import type { CallChain } from "../wire/call-chain.ts";
import { copyOf, isShared, type Payload } from "../wire/payload.ts";
import type { ReplyTo } from "./reply.ts";

/** The memory of a delivery besides its message. A call also has a reply, promises and table entries. */
const OVERHEAD_BYTES = { message: 96, call: 768 } as const;

/** One message on its way to the handler of one process, or of all group members on this node. */
export class Delivery {
  readonly from: Pid | undefined;
  /** Undefined: nobody waits for an answer. */
  readonly reply: ReplyTo | undefined;
  /** The strict name that it was sent to. It is handled only if the process still holds that when the handler begins. */
  readonly strictKey: string | undefined;
  /** The callers that may be waiting for the answer. */
  readonly chain: CallChain | undefined;
  /** An estimate of its memory. */
  bytes: number;
  /** It came so late that its caller may have cancelled it, in a message that has arrived too but is not read yet. */
  isLate = false;
  /** How many mailboxes and handlers have it. Its memory counts once. */
  holders = 0;
  #content: unknown;
  #isCopied = false;

  /** For one receiver. */
  constructor(
    { bytes, content }: Payload,
    from: Pid | undefined,
    strictKey?: string,
    reply?: ReplyTo,
    chain?: CallChain,
  ) {
    this.#content = isShared(content) ? content : copyOf(content);
    this.bytes = bytes + (reply === undefined ? OVERHEAD_BYTES.message : OVERHEAD_BYTES.call);
    this.from = from;
    this.strictKey = strictKey;
    this.reply = reply;
    this.chain = chain;
  }

  /** A message that cannot be shared is copied for each receiver only when its handler begins, so that it waits in memory once. */
  static forMany(payload: Payload, from: Pid | undefined, receivers: number): Delivery {
    const { bytes, content } = payload;
    if (receivers === 1 || isShared(content)) return new Delivery(payload, from);
    const delivery = new Delivery({ bytes, content: undefined }, from);
    // Both are views of a frame, which does not last as long.
    delivery.#content = content instanceof Value ? content.kept() : copyOf(content);
    delivery.#isCopied = true;
    return delivery;
  }

  /** Lets go of the message. For `Mailbox`, which counts it. */
  discard(): void {
    this.#content = undefined;
    this.bytes = 0;
  }

  /** Decoded, read-only. */
  get message(): unknown {
    return this.#isCopied ? copyOf(this.#content) : this.#content;
  }
}
