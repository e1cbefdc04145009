import type { Pool } from "pg";
import { ITEMS_PER_REQUEST } from "../../lease/limits.ts";
import { type LinkDependencies, type LinkHandlers, ReconnectBackoff } from "../../lease/link.ts";
import type { LeaseLinks } from "../../lease/port.ts";
import type { LeaseReply, LeaseRequest } from "../../lease/requests.ts";
import { explainLeaseFailure, isNotPrepared } from "./errors.ts";
import { type CallOptions, itemsOf, LeaseCalls } from "./lease-calls.ts";
import { LeaseConnection } from "./lease-connection.ts";
import { openLeaseTables } from "./lease-setup.ts";
import { NAMES_PER_REQUEST } from "./lease-sql/limits.ts";
import { OwnPool } from "./own-pool.ts";
import type { Table } from "./schemas.ts";

interface LinkOptions extends CallOptions {
  readonly source: Pool | string;
  readonly table: Table;
}

interface OpenConnection {
  readonly connection: LeaseConnection;
  readonly calls: LeaseCalls;
}

interface Waiting {
  readonly id: number;
  readonly request: LeaseRequest;
}

/** A statement or login may be silent for a third of `ttlMs`, which leaves time to renew on a new connection, but at least this long. */
const MIN_TIMEOUT_MS = 1_500;
const REDIAL_MS = { first: 100, last: 2_000 } as const;

/**
 * One node's link to the server. One statement is in flight at a time, which keeps the order, and the requests that arrive
 * meanwhile share the next. Any failure counts as a lost connection, so a statement that is executed late is `stale`.
 */
export class LeaseLink implements LeaseLinks {
  readonly #options: LinkOptions;
  readonly #handlers: LinkHandlers;
  readonly #pool: OwnPool;
  readonly #timeoutMs: number;
  readonly #redial: ReconnectBackoff;
  /** Limited by the node, to `MAX_REQUESTS`. */
  #waiting: Waiting[] = [];
  #sending: Promise<void> | undefined;
  /** The connection that `#dial` is setting up. */
  #dialing: LeaseConnection | undefined;
  #open: OpenConnection | undefined;
  #isClosed = false;
  /** Has a schema once the tables are found, so that this node never moves to other ones. */
  #table: Table;
  #mayPrepare = true;
  #lastWarning: string | undefined;

  constructor(options: LinkOptions, node: LinkDependencies, handlers: LinkHandlers) {
    this.#options = options;
    this.#handlers = handlers;
    this.#table = options.table;
    this.#redial = new ReconnectBackoff(node, REDIAL_MS, options.settings.ttlMs);
    this.#timeoutMs = Math.max(MIN_TIMEOUT_MS, options.settings.ttlMs / 3);
    this.#pool = new OwnPool(options.source, this.#timeoutMs);
    handlers.onConnecting();
    void this.#dial();
  }

  send(_server: number, id: number, request: LeaseRequest): void {
    if (this.#open === undefined || this.#isClosed) return;
    this.#waiting.push({ id, request });
    // Start after the node's current step, so that all its requests share a statement.
    this.#sending ??= Promise.resolve().then(() => this.#sendNext());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#redial.stop();
    this.#dialing?.close();
    while (this.#sending !== undefined) await this.#sending;
    this.#drop();
    this.#pool.end();
  }

  async #dial(): Promise<void> {
    try {
      this.#open = await this.#connect();
    } catch (error) {
      this.#dialing?.close();
      if (this.#isClosed) return;
      this.#redial.schedule(() => void this.#dial());
      return this.#handlers.onConnectFailed(this.#reportFailure(error));
    } finally {
      this.#dialing = undefined;
    }
    if (this.#isClosed) return this.#drop();
    this.#redial.reset();
    this.#handlers.onConnected();
  }

  async #connect(): Promise<OpenConnection> {
    const connection = new LeaseConnection(await this.#pool.connect(), this.#timeoutMs, () => this.#drop());
    this.#dialing = connection;
    if (this.#isClosed) throw new Error("The node has stopped.");
    await connection.setUp(this.#mayPrepare);
    const { name } = this.#table;
    const tables = await openLeaseTables(connection, this.#table);
    this.#table = { name, schema: tables.schema };
    const open = { connection, calls: new LeaseCalls(connection, name, tables, this.#options) };
    // This reads the server's clock, and fails on a standby.
    await open.calls.execute([]);
    if (tables.notUpgraded !== undefined)
      this.#warn(
        `Locks are slow, because the lease tables could not be upgraded: ${tables.notUpgraded}. Run the SQL of postgresLeasesSql() as their owner. Nodes may keep running.`,
      );
    return open;
  }

  #sendNext(): void {
    const open = this.#open;
    this.#sending = undefined;
    if (open === undefined || this.#waiting.length === 0) return;
    const batch = this.#takeBatch();
    const onReplies = (replies: readonly LeaseReply[]): void => {
      this.#lastWarning = undefined;
      // The server works on the next batch while the node handles these replies.
      this.#sendNext();
      for (const [index, { id }] of batch.entries()) {
        const reply = replies[index];
        if (reply !== undefined && !this.#isClosed) this.#handlers.onReply(id, reply);
      }
    };
    const onFailure = (error: unknown): void => {
      this.#sending = undefined;
      if (!this.#isClosed) this.#reportFailure(error);
      this.#drop();
    };
    const requests = batch.map(({ request }) => request);
    this.#sending = open.calls.execute(requests).then(onReplies, onFailure);
  }

  /** Takes about half of a backlog, so that the server has the other half to work on while the node handles the replies. */
  #takeBatch(): Waiting[] {
    const half = this.#waiting.reduce((sum, { request }) => sum + itemsOf(request).length, 0) / 2;
    const maxItems = Math.min(Math.max(half, NAMES_PER_REQUEST), ITEMS_PER_REQUEST);
    let items = 0;
    const end = this.#waiting.findIndex(({ request }, index) => {
      items += itemsOf(request).length;
      return index > 0 && items > maxItems;
    });
    return this.#waiting.splice(0, end < 0 ? this.#waiting.length : end);
  }

  #drop(): void {
    const open = this.#open;
    this.#open = undefined;
    this.#waiting = [];
    open?.connection.close();
    if (open === undefined || this.#isClosed) return;
    this.#redial.schedule(() => void this.#dial());
    this.#handlers.onDisconnected();
  }

  /** @returns the description of the failure */
  #reportFailure(error: unknown): string {
    if (isNotPrepared(error)) this.#mayPrepare = false;
    const message = `Cannot use PostgreSQL for leases: ${explainLeaseFailure(error)}`;
    this.#warn(message);
    return message;
  }

  #warn(message: string): void {
    if (message !== this.#lastWarning) this.#handlers.onWarning(message);
    this.#lastWarning = message;
  }
}
