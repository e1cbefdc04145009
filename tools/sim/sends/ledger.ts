import type { DiscardReason } from "../../../src/runtime/telemetry/counts.ts";
import type { MemoryNetwork } from "../../../src/testing/memory-bus.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";

/** The exceptions of D1, and the reasons with which a node may report each. */
export const EXCEPTIONS = {
  noReceiver: ["noReceiver", "receiverEnded", "nodeDown", "timeout", "stopped"],
  sizeLimit: ["mailboxFull", "limit"],
  deadline: ["stopped", "nodeDown", "noReceiver", "receiverEnded", "timeout", "tooEarly"],
  limitedWait: ["timeout"],
  slowMethod: ["receiverEnded", "nodeDown", "stopped"],
  crashOrSplit: ["noReceiver", "receiverEnded", "limit", "timeout", "nodeDown", "tooEarly", "stopped"],
} as const satisfies Record<string, readonly DiscardReason[]>;
export type Exception = keyof typeof EXCEPTIONS;

export interface Message {
  readonly id: number;
  readonly key: string;
  readonly bytes: number;
  readonly sender: NodeInstance;
  readonly sentAtMs: number;
  /** Those that applied at some time before it was handled. */
  readonly exceptions: Set<Exception>;
  /** The name of the node that had it last. Undefined while it is on the bus, where no node can count its loss. */
  location: string | undefined;
  hasBegun: boolean;
}

const MARK = "message#";
const MAX_ID_DIGITS = 8;

/** The accepted messages of a run, and what has become of them. */
export class Ledger {
  /** Indexed by their ids. */
  readonly accepted: Message[] = [];
  readonly unhandled = new Set<Message>();
  unhandledBytes = 0;

  /** Records a message, unless `send` throws. */
  accept(
    { bytes, key, sender, sentAtMs }: Pick<Message, "key" | "bytes" | "sender" | "sentAtMs">,
    send: (text: string) => void,
  ): Message {
    const id = this.accepted.length;
    const message: Message = {
      id,
      key,
      bytes,
      sender,
      sentAtMs,
      exceptions: new Set(),
      location: sender.name,
      hasBegun: false,
    };
    this.accepted.push(message);
    try {
      send(`${MARK}${id};`.padEnd(bytes));
    } catch (error) {
      this.accepted.pop();
      throw error;
    }
    this.unhandled.add(message);
    this.unhandledBytes += message.bytes;
    return message;
  }

  find(text: string): Message {
    return this.accepted[Number.parseInt(text.slice(MARK.length), 10)] as Message;
  }

  markHandled(message: Message): void {
    if (this.unhandled.delete(message)) this.unhandledBytes -= message.bytes;
  }

  excuse(exception: Exception, applies: (message: Message) => boolean = () => true): void {
    for (const message of this.unhandled) if (applies(message)) message.exceptions.add(exception);
  }

  /** Keeps each message's `location` current, by looking for its text in the frames that nodes publish and receive. */
  follow(network: MemoryNetwork): void {
    const busOf = network.bus.bind(network);
    network.bus = (name, options) => {
      const bus = busOf(name, options);
      const connect: typeof bus.connect = async (given) => {
        const connection = await bus.connect({
          ...given,
          onMessage: (subject, data) => {
            this.#locate(data, name);
            given.onMessage(subject, data);
          },
        });
        const publish = connection.publish.bind(connection);
        connection.publish = (subject, data) => {
          this.#locate(data, undefined);
          return publish(subject, data);
        };
        return connection;
      };
      return { ...bus, connect };
    };
  }

  #locate(data: Uint8Array, location: string | undefined): void {
    const frame = Buffer.from(data.buffer, data.byteOffset, data.length);
    for (let at = frame.indexOf(MARK); at >= 0; at = frame.indexOf(MARK, at + 1))
      this.find(frame.toString("latin1", at, at + MARK.length + MAX_ID_DIGITS)).location = location;
  }
}
