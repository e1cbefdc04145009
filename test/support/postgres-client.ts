import { Client, type QueryConfig, type QueryResult } from "pg";

/** Returns a `Client` for a pool's options, which passes each statement through `around`, as a tracer does. */
export function clientWith(
  around: (text: string, send: () => Promise<QueryResult>) => Promise<unknown>,
): typeof Client {
  class WrappedClient extends Client {}
  Object.assign(WrappedClient.prototype, {
    query(this: Client, statement: QueryConfig) {
      return around(statement.text, () => Reflect.apply(Client.prototype.query, this, [statement]));
    },
  });
  return WrappedClient;
}
