import { connect, type NatsConnection } from "nats";

export const PATIENCE_MS = 120_000;

export const prefixOf = (cluster: string): string => `plain.${cluster}.`;

/** What the baselines use in place of two nodes: JSON between two connections of the plain NATS client. */
export class PlainPair {
  readonly #east: NatsConnection;
  readonly #west: NatsConnection;
  readonly #prefix: string;

  private constructor(east: NatsConnection, west: NatsConnection, prefix: string) {
    this.#east = east;
    this.#west = west;
    this.#prefix = prefix;
  }

  static async connect(servers: string, cluster: string): Promise<PlainPair> {
    const open = () => connect({ servers, noAsyncTraces: true });
    return new PlainPair(await open(), await open(), prefixOf(cluster));
  }

  /** Answers the subject in the west, and returns a function that asks it from the east. */
  serve<In, Out>(subject: string, handle: (input: In) => Out | Promise<Out>): (input: In) => Promise<Out> {
    this.#west.subscribe(this.#prefix + subject, {
      async callback(_error, message) {
        message.respond(JSON.stringify(await handle(message.json())));
      },
    });
    return async (input) =>
      (
        await this.#east.request(this.#prefix + subject, JSON.stringify(input), { timeout: PATIENCE_MS })
      ).json();
  }

  /** Listens to the subject in the west, and returns a function that publishes to it from the east. */
  listen<In>(subject: string, handle: (input: In) => void): (input: In) => void {
    this.#west.subscribe(this.#prefix + subject, { callback: (_error, message) => handle(message.json()) });
    return (input) => this.#east.publish(this.#prefix + subject, JSON.stringify(input));
  }

  /** Returns a function that writes to a table in the east, and to its copy in the west. Without a value, it deletes. */
  replicate<V>(subject: string, table: Map<string, V>): (key: string, value?: V) => void {
    const copy = new Map(table);
    const write = (to: Map<string, V>, key: string, value?: V) =>
      value === undefined ? to.delete(key) : to.set(key, value);
    const publish = this.listen(subject, ({ key, value }: { key: string; value: V | undefined }) =>
      write(copy, key, value),
    );
    return (key, value) => {
      write(table, key, value);
      publish({ key, value });
    };
  }

  /** Resolves when the west has all that the east has published. */
  async flush(): Promise<void> {
    await this.#east.flush();
    await this.#west.flush();
  }
}
