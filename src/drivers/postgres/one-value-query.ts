import type { Connection, Submittable } from "pg";

/**
 * A prepared statement whose values and only result are texts. `pg` would also ask for the result's description, and build a
 * parser and an object from it, which is a tenth of a lock's cost. The methods are those that `pg` calls on a custom query.
 */
export class OneValueQuery implements Submittable {
  #value: string | undefined;

  /**
   * @param isPrepared true if the connection has run this statement before
   * @param callback gets undefined if there is no row. `pg` and tracers may replace it
   */
  constructor(
    readonly name: string,
    readonly text: string,
    readonly values: string[],
    readonly isPrepared: boolean,
    public callback: (error: Error | undefined, value?: string) => void,
  ) {}

  submit(connection: Connection): void {
    connection.stream.cork();
    if (!this.isPrepared) connection.parse({ name: this.name, text: this.text, types: [] }, true);
    connection.bind({ statement: this.name, values: this.values }, true);
    connection.execute(null, true);
    connection.sync();
    connection.stream.uncork();
  }

  handleDataRow({ fields }: { readonly fields: readonly string[] }): void {
    this.#value = fields[0];
  }

  handleCommandComplete(): void {
    // The transaction is committed only when the server is ready for the next query.
  }

  handleReadyForQuery(): void {
    this.callback(undefined, this.#value);
  }

  handleError(error: Error): void {
    this.callback(error);
  }
}
