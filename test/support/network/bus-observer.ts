import { connect, type NatsConnection } from "nats";

export interface BusMessage {
  readonly subject: string;
  readonly data: Uint8Array;
}

/**
 * A plain NATS client that records the nodes' traffic and can publish arbitrary messages. It subscribes to the nodes'
 * private subjects, so the server sends no "no responders" replies, which nodes use to detect a killed peer. It does
 * not subscribe to the node name subjects, because a starting node waits for that reply there.
 */
export class BusObserver implements AsyncDisposable {
  readonly messages: BusMessage[] = [];
  readonly #connection: NatsConnection;

  private constructor(connection: NatsConnection) {
    this.#connection = connection;
  }

  static async start(url: string): Promise<BusObserver> {
    const connection = await connect({ servers: url, name: "observer", noEcho: true });
    const observer = new BusObserver(connection);
    for (const subject of ["rc.*.all.*", "rc.*.scope.>", "rc.*.node.>"]) {
      connection.subscribe(subject, {
        callback: (error, message) => {
          if (error === null && message.data.length > 0)
            observer.messages.push({ subject: message.subject, data: message.data.slice() });
        },
      });
    }
    await connection.flush();
    return observer;
  }

  /** The id of the nats-server. Nodes send it only in their greeting messages. */
  get serverId(): string {
    return this.#connection.info?.server_id ?? "";
  }

  /** Returns the recorded messages that contain this text. */
  carrying(text: string): readonly BusMessage[] {
    return this.messages.filter(({ data }) => Buffer.from(data).includes(text));
  }

  publish(subject: string, data: Uint8Array): void {
    this.#connection.publish(subject, data);
  }

  async flush(): Promise<void> {
    await this.#connection.flush();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#connection.close();
  }
}
