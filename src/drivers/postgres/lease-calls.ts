import type { AcquireItem, LeaseReply, LeaseRequest, ReleaseItem } from "../../lease/requests.ts";
import { type LeaseSettings, leaseTimes } from "../../lease/settings.ts";
import type { LeaseConnection } from "./lease-connection.ts";
import type { LeaseTables } from "./lease-setup.ts";
import { LAYOUT } from "./lease-sql/call.ts";
import { releaseOne } from "./lease-sql/one-name.ts";
import { unexpected } from "./rows.ts";
import { quoted } from "./schemas.ts";

type Item = { readonly name: string } & Partial<AcquireItem & { token: number; leave: boolean }>;
type Request<Kind> = Extract<LeaseRequest, { kind: Kind }>;
type Replies = readonly LeaseReply[];

export interface CallOptions {
  readonly namespace: string;
  readonly settings: LeaseSettings;
  /** Receives the server's time from the answers. */
  readonly serverClock: { lastMs: number };
}

/** A grant that had no rival, and where its row is. */
interface Grant {
  readonly key: string;
  readonly token: string;
  readonly address: string;
}

const RELEASED: Replies = [{ kind: "released", items: [{ next: undefined }] }];

/** Executes requests on one connection, with the SQL in `lease-sql`. A single name takes a shorter way, without JSON. */
export class LeaseCalls {
  readonly #connection: LeaseConnection;
  readonly #options: CallOptions;
  readonly #tables: LeaseTables;
  readonly #settings: string;
  readonly #texts: Readonly<Record<"call" | "takeOne" | "releaseOne", string>>;
  /** The grants to `#grantee` by claim, until their release. So the node's limit on leases applies. */
  readonly #grants = new Map<number, Grant>();
  #grantee: Pick<Request<"renew">, "connection" | "session"> | undefined;

  constructor(connection: LeaseConnection, tableName: string, tables: LeaseTables, options: CallOptions) {
    const { settings } = options;
    const nameOf = (suffix: string) => quoted({ schema: tables.schema, name: tableName + suffix });
    this.#connection = connection;
    this.#options = options;
    this.#tables = tables;
    this.#settings = JSON.stringify({ ...settings, guardMs: Math.ceil(leaseTimes(settings).guardMs) });
    this.#texts = {
      call: `CALL ${nameOf("_call")}($1, $2, $3, $4, $5, $6, NULL)`,
      takeOne: `CALL ${nameOf("_take_one")}($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, NULL)`,
      releaseOne: releaseOne(nameOf("")),
    };
  }

  /** @throws what the connection throws */
  execute(requests: readonly LeaseRequest[]): Promise<Replies> {
    for (const request of requests) if ("session" in request) this.#noteSession(request);
    const only = requests.length === 1 && this.#tables.notUpgraded === undefined ? requests[0] : undefined;
    if (only?.kind === "acquire" && only.items.length === 1) {
      const [item] = only.items;
      if (item !== undefined && (item.ticket ?? 0) === 0) return this.#takeOne(only, item);
    } else if (only?.kind === "release" && only.items.length === 1) {
      const [item] = only.items;
      const grant = item?.leave === true ? this.#grants.get(item.claim) : undefined;
      if (item !== undefined && grant?.key === this.#keyOf(item.name))
        return this.#releaseOne(only, item, grant);
    }
    return this.#call(requests);
  }

  /** Forgets the grants of a session that has ended. */
  #noteSession({ connection, kind, session }: Extract<LeaseRequest, { session: unknown }>): void {
    if (kind !== "close" && session === this.#grantee?.session && connection === this.#grantee.connection)
      return;
    this.#grants.clear();
    this.#grantee = { connection, session };
  }

  async #takeOne(request: Request<"acquire">, item: AcquireItem): Promise<Replies> {
    const key = this.#keyOf(item.name);
    const answer = await this.#connection.ask("rollcall_take_one", this.#texts.takeOne, [
      this.#tables.schema,
      this.#options.namespace,
      this.#settings,
      request.session,
      `${request.connection}`,
      key,
      `${item.claim}`,
      `${item.proposal}`,
      toBase64(item.value),
      item.ticket === undefined ? "0" : "1",
    ]);
    if (answer === undefined || answer.startsWith("{")) return this.#decode(answer, [request]);
    const [token = "", address = ""] = answer.split(" ");
    this.#grants.set(item.claim, { key, token, address });
    return [{ kind: "acquired", items: [{ kind: "granted", token: Number(token) }] }];
  }

  async #releaseOne(request: Request<"release">, { claim }: ReleaseItem, grant: Grant): Promise<Replies> {
    this.#grants.delete(claim);
    const values = [
      grant.address,
      grant.key,
      request.session,
      `${claim}`,
      grant.token,
      this.#options.namespace,
    ];
    const answer = await this.#connection.ask("rollcall_release_one", this.#texts.releaseOne, values);
    return answer === undefined ? this.#call([request]) : RELEASED;
  }

  async #call(requests: readonly LeaseRequest[]): Promise<Replies> {
    const slots = new Map<string, number>();
    const encodeItem = ({ name, value, claim, proposal, ticket, token, leave }: Item) => {
      const key = this.#keyOf(name);
      if (!slots.has(key)) slots.set(key, slots.size + 1);
      if (claim !== undefined) this.#grants.delete(claim);
      return { slot: slots.get(key), value: value && toBase64(value), claim, proposal, ticket, token, leave };
    };
    const encoded = requests.map((it) => ({ ...it, names: undefined, items: itemsOf(it).map(encodeItem) }));
    const answer = await this.#connection.ask("rollcall_call", this.#texts.call, [
      `${LAYOUT}`,
      this.#tables.schema,
      this.#options.namespace,
      this.#settings,
      // A key has no character that an array would need to quote.
      `{${[...slots.keys()].join(",")}}`,
      JSON.stringify(encoded),
    ]);
    return this.#decode(answer, requests);
  }

  #decode(answer: string | undefined, requests: readonly LeaseRequest[]): Replies {
    if (answer === undefined) throw unexpected("it has no rows");
    const { nowMs, replies, session, theirs } = JSON.parse(answer);
    if (theirs !== undefined) return requests.map(() => ({ kind: "misconfigured", theirs, session }));
    this.#options.serverClock.lastMs = nowMs;
    replies.forEach(decodeResult);
    return replies;
  }

  /** ASCII fits every database encoding, and `text` has no zero byte. */
  #keyOf(name: string): string {
    return `${this.#options.namespace}/${encodeURIComponent(name.toWellFormed())}`;
  }
}

export function itemsOf(request: LeaseRequest): readonly Item[] {
  if (request.kind === "read") return request.names.map((name) => ({ name }));
  return "items" in request ? request.items : [];
}

/** Changes a result from the server in place: null becomes undefined, and a vote's base64 becomes bytes. */
function decodeResult(result: Record<string, unknown>): void {
  for (const field in result) result[field] ??= undefined;
  const { items, vote } = result as { items?: (typeof result)[]; vote?: typeof result };
  items?.forEach(decodeResult);
  if (vote !== undefined) vote["value"] = new Uint8Array(Buffer.from(String(vote["value"]), "base64"));
}

function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64");
}
