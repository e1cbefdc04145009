import pg, { type Pool } from "pg";
import { withoutHostName } from "../../clients/options.ts";
import { withDeadline } from "../../features/objects/stores/request.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { ITEMS_PER_REQUEST } from "../../lease/limits.ts";
import { type LinkDependencies, type LinkHandlers, ReconnectBackoff } from "../../lease/link.ts";
import type { LeaseLinks } from "../../lease/port.ts";
import type { AcquireItem, LeaseReply, LeaseRequest } from "../../lease/requests.ts";
import { type LeaseSettings, leaseTimes } from "../../lease/settings.ts";
import { Connections } from "./connections.ts";
import { codeOf } from "./errors.ts";
import { createLeaseServer, LAYOUT } from "./lease-sql.ts";
import { booleanOf, optionalTextOf, rowsOf, textOf } from "./rows.ts";
import { quoted, type Table } from "./tables.ts";

interface LinkOptions {
  readonly source: Pool | string;
  readonly table: Table;
  readonly namespace: string;
  readonly settings: LeaseSettings;
  /** Receives the server's time from each answer. */
  readonly serverClock: { lastMs: number };
}

/** A statement may take a third of `ttlMs`, which leaves time to renew on a new connection, but at least this long. */
const MIN_TIMEOUT_MS = 1_500;
const REDIAL_MS = { first: 100, last: 2_000 } as const;

/** Finds a server with the table $1, in the schema $2 if given. It prefers one that is on the `search_path` or in `public`. */
const FIND_SERVER = `SELECT found, is_usable::text, coalesce($2, current_schema(), 'public') AS fallback FROM (SELECT) AS one LEFT JOIN (
  SELECT nspname::text AS found, pg_table_is_visible(c.oid) OR nspname = coalesce($2::text, 'public') AS is_usable
  FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace JOIN pg_proc ON pronamespace = n.oid AND proname = $1::text || '_call'
  WHERE relname = $1::text AND relpersistence <> 't' AND nspname = coalesce($2::text, nspname)
  ORDER BY pg_table_is_visible(c.oid) DESC, is_usable DESC LIMIT 1) AS best ON true`;

/** What to do about an error, by its SQLSTATE. */
const REMEDIES: Readonly<Record<string, string>> = {
  25006: "The server is a standby or read-only. Connect to the primary.",
  42501:
    "Run the SQL of postgresLeasesSql() in a migration, and grant this user USAGE on the schema, and SELECT, INSERT, UPDATE and DELETE on its three tables.",
  57014: "Allow this user a statement_timeout of at least one second.",
};

/**
 * One node's link to the server. One statement is in flight at a time, which keeps the order, and the requests that arrive
 * meanwhile share the next commit. Any failure counts as a lost connection, so a statement that is executed late is `stale`.
 */
export class LeaseLink implements LeaseLinks {
  readonly #options: LinkOptions;
  readonly #handlers: LinkHandlers;
  readonly #connections: Connections;
  readonly #redial: ReconnectBackoff;
  /** Limited by the node, to `MAX_REQUESTS`. */
  #waiting: { readonly id: number; readonly request: LeaseRequest }[] = [];
  #sending: Promise<void> | undefined;
  #status: "dialing" | "open" | "closed" = "dialing";
  /** Undefined until the tables are found, unless the option names it. */
  #schema: string | undefined;
  #lastWarning: string | undefined;

  constructor(options: LinkOptions, node: LinkDependencies, handlers: LinkHandlers) {
    this.#options = options;
    this.#handlers = handlers;
    this.#schema = options.table.schema;
    this.#redial = new ReconnectBackoff(node, REDIAL_MS, options.settings.ttlMs);
    // A statement in flight reports its own failure.
    this.#connections = new Connections(options.source, () => this.#sending ?? this.#drop());
    handlers.onConnecting();
    void this.#dial();
  }

  send(_server: number, id: number, request: LeaseRequest): void {
    if (this.#status !== "open") return;
    this.#waiting.push({ id, request });
    // Start after the node's current step, so that all its requests share a statement.
    this.#sending ??= Promise.resolve().then(() => this.#sendWaiting());
  }

  async close(): Promise<void> {
    this.#status = "closed";
    this.#redial.stop();
    await this.#sending;
    this.#connections.end();
  }

  async #dial(): Promise<void> {
    try {
      this.#schema = await this.#findOrCreate();
      await this.#call([{ kind: "status" }]);
    } catch (error) {
      if (this.#status === "closed") return;
      this.#redial.schedule(() => void this.#dial());
      return this.#handlers.onConnectFailed(this.#warn(error));
    }
    if (this.#status === "closed") return;
    this.#status = "open";
    this.#redial.reset();
    this.#handlers.onConnected();
  }

  /** @returns the schema of the tables */
  async #findOrCreate(): Promise<string> {
    const { name } = this.#options.table;
    const row = await this.#query(FIND_SERVER, [name, this.#schema]);
    const found = optionalTextOf(row, "found");
    if (found !== undefined && booleanOf(row, "is_usable")) return found;
    // Nodes whose paths differ must not each get a lease server of their own.
    if (found !== undefined)
      throw new Error(
        `the table ${name} is in the schema ${found}, off the search_path. Add that schema to the path, name it in \`table\`, or run postgresLeasesSql() in this cluster's own schema`,
      );
    const schema = textOf(row, "fallback");
    // The subquery fails, and undoes the creation, if another node has meanwhile chosen another schema.
    const isOnlyOne = `SELECT (SELECT 1 FROM pg_proc WHERE proname = ${pg.Client.prototype.escapeLiteral(`${name}_call`)})`;
    await this.#query(`SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = 0;
${createLeaseServer({ name, schema })}${this.#schema === undefined ? isOnlyOne : ""}`);
    return schema;
  }

  async #sendWaiting(): Promise<void> {
    while (this.#waiting.length > 0) {
      // All nodes wait while a statement runs, so it takes no further request once it has as many items as a full one.
      let items = 0;
      const last = this.#waiting.findIndex(({ request }) => {
        items += itemsOf(request).length;
        return items >= ITEMS_PER_REQUEST;
      });
      const batch = this.#waiting.splice(0, last + 1 || this.#waiting.length);
      const replies = await this.#call(batch.map(({ request }) => request)).catch((error) =>
        this.#drop(error),
      );
      if (replies !== undefined) this.#lastWarning = undefined;
      for (const [index, { id }] of batch.entries()) {
        const reply = replies?.[index];
        if (reply !== undefined && this.#status === "open") this.#handlers.onReply(id, reply);
      }
    }
    this.#sending = undefined;
  }

  async #call(requests: readonly LeaseRequest[]): Promise<readonly LeaseReply[]> {
    const { namespace, serverClock, settings, table } = this.#options;
    const slots = new Map<string, number>();
    const encodeItem = ({ name, value, claim, proposal, ticket, token, leave }: Item) => {
      // ASCII fits every database encoding, and `text` has no zero byte.
      const key = `${namespace}/${encodeURIComponent(name.toWellFormed())}`;
      if (!slots.has(key)) slots.set(key, slots.size + 1);
      const base64 = value && Buffer.from(value).toString("base64");
      return { slot: slots.get(key), value: base64, claim, proposal, ticket, token, leave };
    };
    const encoded = requests.map((it) => ({ ...it, names: undefined, items: itemsOf(it).map(encodeItem) }));
    const shared = JSON.stringify({ ...settings, guardMs: Math.ceil(leaseTimes(settings).guardMs) });
    const procedure = quoted({ schema: this.#schema, name: `${table.name}_call` });
    const values = [LAYOUT, this.#schema, namespace, shared, [...slots.keys()], JSON.stringify(encoded)];
    const row = await this.#query(`CALL ${procedure}($1, $2, $3, $4, $5, $6, NULL)`, values);
    const { nowMs, replies, theirs } = JSON.parse(textOf(row, "answer"));
    if (theirs !== undefined) return requests.map(() => ({ kind: "misconfigured", theirs }));
    serverClock.lastMs = nowMs;
    replies.forEach(decode);
    return replies;
  }

  /** @returns the first row of a single statement */
  async #query(text: string, values?: unknown[]): Promise<unknown> {
    const timeoutMs = Math.max(MIN_TIMEOUT_MS, this.#options.settings.ttlMs / 3);
    const result = await withDeadline(timeoutMs, (request) =>
      this.#connections.query({ text, values }, request),
    );
    return Array.isArray(result) ? undefined : rowsOf(result)[0];
  }

  #drop(error?: unknown): undefined {
    this.#waiting = [];
    if (this.#status !== "open") return;
    this.#status = "dialing";
    this.#redial.schedule(() => void this.#dial());
    if (error !== undefined) this.#warn(error);
    this.#handlers.onDisconnected();
  }

  /** Logs a failure, unless it repeats the previous one. @returns its description */
  #warn(error: unknown): string {
    const first = error instanceof AggregateError ? error.errors[0] : error;
    const cause = messageOf(withoutHostName(first)).replace(/\.$/, "");
    const message = `Cannot use PostgreSQL for leases: ${cause}. ${REMEDIES[codeOf(error)] ?? ""}`.trim();
    if (message !== this.#lastWarning) this.#handlers.onWarning(message);
    this.#lastWarning = message;
    return message;
  }
}

type Item = { readonly name: string } & Partial<AcquireItem & { token: number; leave: boolean }>;

function itemsOf(request: LeaseRequest): readonly Item[] {
  if (request.kind === "read") return request.names.map((name) => ({ name }));
  return "items" in request ? request.items : [];
}

/** Changes a result from the server in place: null becomes undefined, and a vote's base64 becomes bytes. */
function decode(result: Record<string, unknown>): void {
  for (const field in result) result[field] ??= undefined;
  const { items, vote } = result as { items?: (typeof result)[]; vote?: typeof result };
  items?.forEach(decode);
  if (vote !== undefined) vote["value"] = new Uint8Array(Buffer.from(String(vote["value"]), "base64"));
}
