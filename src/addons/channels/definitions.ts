import type { AnyObjectType, StandardSchema } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { checkBoolean, checkKeys, checkWholeNumber } from "../../kernel/validation/options.ts";
import { isSchema } from "../../kernel/validation/schema.ts";
import { isText } from "../../kernel/validation/text.ts";
import { checkLiveRoute } from "./live/live-objects.ts";
import { HEADER_BYTES } from "./protocol/wire.ts";
import type { Context, User, Visit } from "./types.ts";

export type AnyContext = Context<User, Record<string, unknown>>;

export type AnyLiveVisit = Visit<User> & Pick<AnyContext, "track">;
/** A schema describes the metadata. */
export type PresenceOption = boolean | StandardSchema;

export interface AcceptedEvent {
  readonly schema: StandardSchema;
  readonly handler: (input: unknown, context: AnyContext) => unknown;
}

/** The validated options of `channel()`. Events are in maps, so that a client cannot reach `constructor` or `__proto__`. */
export interface ChannelDefinition {
  readonly kind: "channel";
  readonly join: (context: AnyContext) => unknown;
  readonly accepts: ReadonlyMap<string, AcceptedEvent>;
  readonly emits: ReadonlyMap<string, StandardSchema>;
  readonly history: boolean;
  /** The most messages that a client may get after a `reset`. */
  readonly recent: number;
  readonly presence: PresenceOption;
  readonly presenceBatchMs: number;
}

/** The validated options of `live()`. */
export interface LiveDefinition {
  readonly kind: "live";
  readonly join: (visit: AnyLiveVisit) => unknown;
  readonly type: AnyObjectType;
  /** A pattern without `*` stands for one object, whose key is the pattern. */
  readonly fixedKey: string | undefined;
  readonly read: string;
  readonly args: ((visit: Visit<User>) => unknown) | undefined;
  readonly calls: readonly string[];
  readonly presence: PresenceOption;
  readonly presenceBatchMs: number;
}

export type Definition = ChannelDefinition | LiveDefinition;

type Options = Readonly<Record<string, unknown>>;

const CHANNEL_KEYS = new Set([
  "accepts",
  "emits",
  "history",
  "recent",
  "presence",
  "presenceBatchMs",
  "join",
  "on",
]);
const LIVE_KEYS = new Set(["join", "read", "args", "calls", "presence", "presenceBatchMs"]);
/** A list that is older than this no longer shows who is present. */
const MAX_PRESENCE_BATCH_MS = 60_000;
const RESERVED_EVENT = /^(?:phx_|presence_|reset$)/;

/** @throws InvalidArgumentError */
export function defineChannel(options: Options): ChannelDefinition {
  checkKeys(options, CHANNEL_KEYS, "channel()");
  const { accepts, emits, history = false, join, on, presence, recent } = options;
  const schemas = schemasOf("accepts", accepts);
  const handlers = new Map(entriesOf("on", on));
  for (const [event, handler] of handlers) {
    if (schemas.has(event)) continue;
    const message = `on.${event} has no schema. Add ${quote(event)} to accepts, or remove the handler.`;
    throw new InvalidArgumentError(`on.${event}`, handler, "an event in accepts", message);
  }
  const accepted = [...schemas].map(([event, schema]) => {
    const handler = checkFunction(
      `on.${event}`,
      handlers.get(event),
      `handles the event in accepts.${event}`,
    );
    return [event, { schema, handler: handler.bind(on) }] as const;
  });
  return {
    kind: "channel",
    join: checkJoin(join),
    accepts: new Map(accepted),
    emits: schemasOf("emits", emits),
    history: checkBoolean("history", history),
    recent: checkRecent(recent, history),
    presence: checkPresence(presence),
    presenceBatchMs: checkPresenceBatchMs(options),
  };
}

/** @throws InvalidArgumentError */
export function defineLive(pattern: string, type: AnyObjectType, options: Options): LiveDefinition {
  checkKeys(options, LIVE_KEYS, "live()");
  const { args, calls = [], join, presence, read } = options as Options & { read: string; calls?: string[] };
  checkLiveRoute(type, read, calls);
  return {
    kind: "live",
    join: checkJoin(join),
    type,
    fixedKey: pattern.endsWith("*") ? undefined : pattern,
    read,
    args: args === undefined ? undefined : checkFunction("args", args, "returns the arguments of the read"),
    calls: [...calls],
    presence: checkPresence(presence),
    presenceBatchMs: checkPresenceBatchMs(options),
  };
}

function schemasOf(option: string, schemas: unknown): Map<string, StandardSchema> {
  const entries = entriesOf(option, schemas).map(([event, schema]) => {
    const path = `${option}.${event}`;
    if (!isText(event, HEADER_BYTES))
      throw new InvalidArgumentError(option, event, `named with 1 to ${HEADER_BYTES} bytes`);
    if (RESERVED_EVENT.test(event)) {
      const message = `The event name ${quote(event)} in ${option} is reserved. Do not use reset, phx_* or presence_*.`;
      throw new InvalidArgumentError(path, event, "a name that is not reserved", message);
    }
    if (!isSchema(schema))
      throw new InvalidArgumentError(path, schema, "a Standard Schema, such as one of zod");
    return [event, schema] as const;
  });
  return new Map(entries);
}

function entriesOf(option: string, byEvent: unknown = {}): [string, unknown][] {
  if (typeof byEvent !== "object" || byEvent === null || Array.isArray(byEvent) || isSchema(byEvent))
    throw new InvalidArgumentError(option, byEvent, "an object with a property for each event");
  return Object.entries(byEvent);
}

function checkJoin(join: unknown): (visit: unknown) => unknown {
  return checkFunction("join", join, "returns true to admit a client");
}

function checkFunction(path: string, value: unknown, purpose: string): (...args: unknown[]) => unknown {
  if (typeof value === "function") return value as (...args: unknown[]) => unknown;
  throw new InvalidArgumentError(path, value, `a function that ${purpose}`);
}

function checkRecent(recent: unknown, history: unknown): number {
  if (recent === undefined) return 0;
  if (history !== true)
    throw new InvalidArgumentError("recent", recent, "left out", "recent needs history: true.");
  return checkWholeNumber("recent", recent, Number.POSITIVE_INFINITY, 0);
}

function checkPresence(presence: unknown = false): PresenceOption {
  if (typeof presence === "boolean" || isSchema(presence)) return presence;
  throw new InvalidArgumentError("presence", presence, "true, false or a Standard Schema of the metadata");
}

function checkPresenceBatchMs({ presence, presenceBatchMs = 0 }: Options): number {
  const batchMs = checkWholeNumber("presenceBatchMs", presenceBatchMs, MAX_PRESENCE_BATCH_MS, 0);
  if (batchMs === 0 || presence) return batchMs;
  throw new InvalidArgumentError(
    "presenceBatchMs",
    batchMs,
    "left out",
    "presenceBatchMs needs presence: true.",
  );
}
