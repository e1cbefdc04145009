import type { AcquireItem, LeaseReply, LeaseRequest } from "../../lease/requests.ts";
import { type LeaseSettings, leaseTimes } from "../../lease/settings.ts";
import type { Statement } from "./connections.ts";
import type { LeaseTables } from "./lease-setup.ts";
import { LAYOUT } from "./lease-sql/call.ts";
import { quoted } from "./tables.ts";

type Item = { readonly name: string } & Partial<AcquireItem & { token: number; leave: boolean }>;

export interface LeaseAnswer {
  /** The server's time, if the answer has it. */
  readonly nowMs?: number;
  readonly replies: readonly LeaseReply[];
}

/** Writes requests as calls of the procedures in `lease-sql`. */
export class LeaseCalls {
  readonly #schema: string;
  readonly #namespace: string;
  readonly #settings: string;
  readonly #isUpgraded: boolean;
  readonly #texts: Readonly<Record<"call" | "takeOne" | "releaseOne", string>>;

  constructor(tableName: string, tables: LeaseTables, namespace: string, settings: LeaseSettings) {
    const textOf = (suffix: string, length: number) => {
      const parameters = Array.from({ length }, (_, index) => `$${index + 1}`).join(", ");
      return `CALL ${quoted({ schema: tables.schema, name: tableName + suffix })}(${parameters}, NULL)`;
    };
    this.#schema = tables.schema;
    this.#namespace = namespace;
    this.#settings = JSON.stringify({ ...settings, guardMs: Math.ceil(leaseTimes(settings).guardMs) });
    this.#isUpgraded = tables.notUpgraded === undefined;
    this.#texts = {
      call: textOf("_call", 6),
      takeOne: textOf("_take_one", 10),
      releaseOne: textOf("_release_one", 7),
    };
  }

  encode(requests: readonly LeaseRequest[]): Statement {
    const only = this.#isUpgraded && requests.length === 1 ? requests[0] : undefined;
    return (only && this.#encodeOneName(only)) ?? this.#encodeAny(requests);
  }

  /** Returns undefined unless a procedure for one name fits. Those need no JSON, and take half the time. */
  #encodeOneName(request: LeaseRequest): Statement | undefined {
    if ((request.kind !== "acquire" && request.kind !== "release") || request.items.length !== 1) return;
    const { name, claim, leave, proposal, ticket, value } = request.items[0] as Item;
    const { connection, session } = request;
    const values = [
      this.#schema,
      this.#namespace,
      this.#settings,
      session,
      connection,
      this.#keyOf(name),
      claim,
    ];
    if (leave === true) return { name: "rollcall_release_one", text: this.#texts.releaseOne, values };
    if (value === undefined || (ticket ?? 0) > 0) return;
    values.push(proposal, toBase64(value), ticket === undefined ? 0 : 1);
    return { name: "rollcall_take_one", text: this.#texts.takeOne, values };
  }

  #encodeAny(requests: readonly LeaseRequest[]): Statement {
    const slots = new Map<string, number>();
    const encodeItem = ({ name, value, claim, proposal, ticket, token, leave }: Item) => {
      const key = this.#keyOf(name);
      if (!slots.has(key)) slots.set(key, slots.size + 1);
      return { slot: slots.get(key), value: value && toBase64(value), claim, proposal, ticket, token, leave };
    };
    const encoded = requests.map((it) => ({ ...it, names: undefined, items: itemsOf(it).map(encodeItem) }));
    const keys = [...slots.keys()];
    const values = [LAYOUT, this.#schema, this.#namespace, this.#settings, keys, JSON.stringify(encoded)];
    return { name: "rollcall_call", text: this.#texts.call, values };
  }

  /** ASCII fits every database encoding, and `text` has no zero byte. */
  #keyOf(name: string): string {
    return `${this.#namespace}/${encodeURIComponent(name.toWellFormed())}`;
  }
}

export function itemsOf(request: LeaseRequest): readonly Item[] {
  if (request.kind === "read") return request.names.map((name) => ({ name }));
  return "items" in request ? request.items : [];
}

export function decodeAnswer(text: string, requests: readonly LeaseRequest[]): LeaseAnswer {
  const answer = JSON.parse(text);
  if (typeof answer === "number") {
    const reply: LeaseReply =
      requests[0]?.kind === "acquire"
        ? { kind: "acquired", items: [{ kind: "granted", token: answer }] }
        : { kind: "released", items: [{ next: undefined }] };
    return { replies: [reply] };
  }
  const { theirs } = answer;
  if (theirs !== undefined) return { replies: requests.map(() => ({ kind: "misconfigured", theirs })) };
  answer.replies.forEach(decodeResult);
  return answer;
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
