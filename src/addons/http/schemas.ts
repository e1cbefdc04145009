import { z } from "@hono/zod-openapi";
import { MAX_WAIT_MS, PAGE_SIZE, SESSION_GRACE, SESSION_TTL } from "./limits.ts";

/* Request and response schemas, with OpenAPI annotations. The WebSocket operations use the same schemas. */

const INTEGER = { type: "integer" } as const;

type Issue = z.ZodError["issues"][number];

/** Describes the first validation issue: the path of the field, if any, and the message. */
export function describeIssue({ issues }: Pick<z.ZodError, "issues">): string {
  const { message, path } = firstIssue(issues);
  return path.length === 0 ? message : `${path.join(".")}: ${message}`;
}

/** In a union, this is the first issue of the form that the value comes closest to, or the union's own if several are as close. */
function firstIssue([issue]: readonly Issue[]): Pick<Issue, "message" | "path"> {
  if (issue?.code !== "invalid_union") return issue ?? { message: "", path: [] };
  const [closest, next] = issue.errors.toSorted(compareForms);
  if (closest === undefined || (next !== undefined && compareForms(closest, next) === 0)) return issue;
  const { message, path } = firstIssue(closest);
  return { message, path: [...issue.path, ...path] };
}

/** Orders the forms of a union by their issues. The keys of a value show best which form was meant. */
function compareForms(one: readonly Issue[], other: readonly Issue[]): number {
  const unknownKeys = (issues: readonly Issue[]): number =>
    issues.flatMap((issue) => (issue.code === "unrecognized_keys" ? issue.keys : [])).length;
  return unknownKeys(one) - unknownKeys(other) || one.length - other.length;
}

/** A union of objects, whose error lists their fields. */
function oneOf<const Forms extends readonly z.ZodObject[]>(forms: Forms): z.ZodUnion<Forms> {
  const fieldsOf = ({ shape }: z.ZodObject): string[] =>
    Object.keys(shape).map((key) => (shape[key] instanceof z.ZodOptional ? `${key}?` : key));
  const listed = forms.map((form) => `{ ${fieldsOf(form).join(", ")} }`).join(", ");
  return z.union(forms, { error: `Invalid input: expected one of ${listed}` });
}

export const count = (description: string) => z.number().openapi({ description });
export const flag = (description: string) => z.boolean().openapi({ description });
export const strings = (description: string) => z.array(z.string()).readonly().openapi({ description });
export const list = <S extends z.ZodRawShape>(description: string, shape: S) =>
  z.array(z.object(shape)).readonly().openapi({ description });
export const integerParameter = (min: number, max: number) =>
  z.coerce.number().int().min(min).max(max).openapi(INTEGER);

export const nameSchema = z.string().min(1).openapi({ example: "chat/room-7" });
export const scopeSchema = z.string().min(1).openapi({
  example: "default",
  description: "A scope that the server was started with. Default: `default`",
});
const anyJson = z.unknown().openapi({ description: "Any JSON", example: { text: "hello" } });
/** Any JSON value, but required. */
const message = anyJson.refine((value) => value !== undefined, { error: "is missing" });
const timeoutMs = z
  .number()
  .int()
  .min(1)
  .max(MAX_WAIT_MS)
  .openapi({ ...INTEGER, example: 5_000 });
const pid = z.string().openapi({ example: "web-1@0mwqi6o6xhqrpxhn5/3" });
const node = z.string().openapi({ example: "web-1@0mwqi6o6xhqrpxhn5" });
const token = z.string().regex(/^\d+$/).openapi({
  description:
    "The fencing token, which only increases for one name. A decimal string, because it may be too large for a JSON number",
  example: "42",
});
const sessionId = z.string().openapi({
  example: "yyS0jH0kQd6GkVb3GZxY1w.web-1.0mwqi6o6xhqrpxhn5.3",
  description: "Keep it secret. Anyone who knows it can use the session",
});

export const openSession = z.strictObject({
  ttlMs: z
    .number()
    .int()
    .min(SESSION_TTL.min)
    .max(SESSION_TTL.max)
    .default(SESSION_TTL.byDefault)
    .openapi({
      ...INTEGER,
      description: "How long the session lives without a request, in milliseconds",
      example: SESSION_TTL.byDefault,
    }),
});

export const graceMs = integerParameter(SESSION_GRACE.min, SESSION_GRACE.max);

export const sessionView = z
  .object({
    session: sessionId,
    pid,
    node,
    ttlMs: z.number().openapi({ example: SESSION_TTL.byDefault }),
    expiresInMs: z
      .number()
      .nullable()
      .openapi({ description: "null: as long as it is connected", example: 29_990 }),
    names: z.array(z.string()),
    strictNames: z.array(z.object({ name: z.string(), scope: z.string(), token })),
    groups: z.array(z.string()),
    waiting: z.number().openapi({ description: "Events that are waiting for the client", example: 0 }),
  })
  .openapi("Session");

export const register = z.strictObject({
  meta: anyJson.optional(),
  timeoutMs: timeoutMs.optional(),
  takeOver: flag("Take the name from its current holder. Default: false").optional(),
});

export const registerStrict = z.strictObject({
  meta: anyJson.optional(),
  timeoutMs: timeoutMs.optional(),
  wait: flag("Queue for the name while another process holds it. Default: false").optional(),
});

export const join = z.strictObject({ meta: anyJson.optional() });

/** Zod describes each invalid item of an array, and a body has room for enough of them to fill the heap. So it gets only the first. */
function onlyFirstInvalid(key: unknown): unknown {
  if (!Array.isArray(key)) return key;
  const index = key.findIndex((part) => typeof part !== "string");
  return index < 0 ? key : [key[index]];
}

export const keySchema = z
  .preprocess(
    onlyFirstInvalid,
    z.union([z.string(), z.array(z.string()).readonly()], {
      error: "Invalid input: expected a string or an array of strings",
    }),
  )
  .openapi({
    description: "The key of an object: a string, or an array of strings",
    example: "home",
  });
const object = z
  .strictObject({ object: z.string().openapi({ example: "list" }), key: keySchema })
  .openapi({ description: "An object. The message is { call, args?, id? }" });
const service = z
  .strictObject({
    service: z.string().openapi({ example: "pricing" }),
    key: z.string().optional().openapi({ description: "Calls with the same key go to the same instance" }),
  })
  .openapi({ description: "A service. The message is { call, args?, meta? }, and must not name a stream" });

/** The recipient of a message, in exactly one of these forms. */
const address = oneOf([
  z.strictObject({ pid }),
  z.strictObject({ name: nameSchema, scope: scopeSchema.optional() }),
  z.strictObject({ strictName: nameSchema, scope: scopeSchema.optional() }),
  object,
  service,
]).openapi({ example: { name: "prices" } });

export const monitorTarget = oneOf([
  z.strictObject({ pid }),
  z.strictObject({ node }),
  z.strictObject({ name: nameSchema, scope: scopeSchema.optional() }),
  object,
]).openapi({ example: { name: "prices" } });

const from = sessionId.optional().openapi({ description: "The session that sends it. Default: none" });

export const send = z.strictObject({ to: address, message, from });
export const call = z.strictObject({ to: address, message, timeoutMs: timeoutMs.optional(), from });
export const publish = z.strictObject({ message, from });
export const monitor = z.strictObject({ target: monitorTarget });
export const reply = oneOf([
  z.strictObject({ call: z.string(), result: anyJson }),
  z.strictObject({ call: z.string(), error: z.string().max(4_096) }),
]);

export const registrationView = z
  .object({ name: nameSchema, pid, node, meta: anyJson })
  .openapi("Registration");
export const holderView = z
  .object({ name: nameSchema, pid, node, token, meta: anyJson })
  .openapi("StrictHolder");
export const memberView = z
  .object({
    group: z.string().openapi({ example: "room:lobby" }),
    pid,
    node,
    meta: anyJson,
    joins: z.number().openapi({ example: 1 }),
    internal: flag("True if the membership is Rollcall's own").optional(),
  })
  .openapi("Member");
export const nodeView = z
  .object({
    id: node,
    name: z.string().openapi({ example: "web-1" }),
    state: z.enum(["up", "suspect", "down"]),
    scopes: z.array(z.string()).openapi({ example: ["default"] }),
  })
  .openapi("Node");
export const grant = z
  .object({ name: nameSchema, pid, token, remainingMs: z.number().openapi({ example: 9_800 }) })
  .openapi("Grant");
const nodes = z.array(node).readonly();
export const objectTypeView = z
  .object({
    type: z.string().openapi({ example: "list" }),
    strict: z.boolean(),
    stored: flag("Whether states are kept in a store"),
    free: z.number().openapi({
      description: "How many of the 1,024 shards no node owns, because their objects have not been called",
      example: 1_012,
    }),
    hosts: list("Empty if objects of this type are called but no node hosts it", {
      node,
      deployment: z.number().openapi({ example: 0 }),
      ready: flag(
        "false while the node is leaving, or while strict objects cannot reach their lease servers",
      ),
      shards: z.number().openapi({ description: "The number of shards that the node owns", example: 12 }),
      active: z
        .number()
        .nullable()
        .openapi({ description: "Objects that run there. null: it did not answer", example: 15 }),
      awaited: z.object({ shards: z.number(), forMs: z.number() }).openapi({
        description: "Shards that calls wait for, and for how long",
        example: { shards: 0, forMs: 0 },
      }),
      failing: list("Objects that recently failed to start. `byStore`: because the store failed", {
        key: keySchema,
        times: z.number(),
        reason: z.string(),
        byStore: z.boolean().optional(),
      }),
    }),
    missedBy: nodes.openapi({ description: "Nodes that have called its objects though no node hosts it" }),
  })
  .openapi("ObjectType");
export const singletonView = z
  .object({
    name: z.string().openapi({ example: "billing" }),
    strict: z.boolean(),
    running: nodes.openapi({ description: "One node; after a network split perhaps several" }),
    standingBy: nodes,
    failures: list("Why it failed to start or stop on a node. Cleared once it succeeds", {
      node,
      reason: z.string(),
    }),
  })
  .openapi("Singleton");
export const familyViews = z
  .array(
    z
      .object({
        name: z.string().openapi({ example: "feed" }),
        strict: z.boolean(),
        jobs: count("Keys that are assigned to a node, running or not"),
        nodes: z.array(z.object({ node, running: z.number() })).readonly(),
        failingCount: count("Jobs that have failed and do not run"),
        failing: list("Up to five of them", { key: z.string(), node, reason: z.string() }),
      })
      .openapi("SingletonFamily"),
  )
  .readonly()
  .optional();
const reason = z.looseObject({ kind: z.string() }).openapi({ example: { kind: "normal" } });
const eventSchema = <K extends string, S extends z.ZodRawShape>(kind: K, shape: S) =>
  z.object({
    id: z.number().openapi({ example: 1 }),
    kind: z.literal(kind),
    ...shape,
    missed: count("How many messages were dropped before this event").optional(),
  });
const nameFields = { name: nameSchema, scope: scopeSchema };
const messageFields = { message: anyJson, from: pid.optional(), token: token.optional() };

/** An event that is delivered to a session's client. */
const sessionEvent = z
  .discriminatedUnion("kind", [
    eventSchema("message", messageFields),
    eventSchema("call", {
      call: z.string().openapi({ description: "Use this id to answer the call", example: "c1" }),
      ...messageFields,
    }),
    eventSchema("down", { monitor: z.string(), pid: pid.optional(), node, reason }),
    eventSchema("nameClash", { ...nameFields, winner: pid.optional() }),
    eventSchema("nameTakenOver", { ...nameFields, by: pid }),
    eventSchema("nameFreed", nameFields),
    eventSchema("leaseLost", nameFields),
    eventSchema("draining", { deadlineMs: z.number() }),
    eventSchema("ended", { reason }),
  ])
  .openapi("SessionEvent");

export const eventsPage = z
  .object({
    events: z.array(sessionEvent).openapi({
      example: [{ id: 1, kind: "message", message: { text: "hello" } }],
    }),
    next: z.number().openapi({
      description: "Pass it as `after` next time. The server then discards the events up to that id",
      example: 1,
    }),
  })
  .openapi("Events");

export const problemView = z
  .object({
    type: z.string().openapi({ example: "urn:rollcall:problem:NAME_TAKEN" }),
    title: z.string().openapi({ example: "The name is taken" }),
    status: z.number().openapi({ example: 409 }),
    code: z.string().openapi({ description: "Stable; `detail` is not", example: "NAME_TAKEN" }),
    detail: z.string().openapi({
      example:
        'The name "prices" is held by web-1@0mwqi6o6xhqrpxhn5/3. To wait until it is free, set `wait: true`. To replace that process on purpose, use reregister().',
    }),
    cause: z
      .object({ name: z.string(), code: z.string().optional(), data: z.unknown().optional() })
      .optional()
      .openapi({
        description: "For CALL_FAILED: the error that the callee threw. Only a defined error has `data`",
      }),
    outcome: z.enum(["none", "unsaved", "unknown"]).optional().openapi({
      description:
        "The outcome of a failed call. none: it has not begun. unsaved: the object's state is as before. unknown: it may have had an effect",
    }),
  })
  .openapi("Problem");

export const scopeQuery = z.object({ scope: scopeSchema.default("default") });
export const pageQuery = scopeQuery.extend({
  prefix: z.string().default("").openapi({ example: "room:" }),
  after: z.string().optional().openapi({ description: "`next` of the previous page" }),
  limit: integerParameter(1, PAGE_SIZE.max)
    .default(PAGE_SIZE.byDefault)
    .openapi({ example: PAGE_SIZE.byDefault }),
});
export const watchQuery = scopeQuery.extend({
  key: z.string().optional().openapi({ description: "Only this name, group or node" }),
  prefix: z.string().default("").openapi({ description: "Only keys that start with this", example: "room:" }),
});
export const evictQuery = scopeQuery.extend({
  pid: pid
    .optional()
    .openapi({ description: "The expected holder. If another process has the name, the answer is 409" }),
});
export const waitQuery = scopeQuery.extend({ timeoutMs: integerParameter(1, MAX_WAIT_MS).optional() });
export const eventsQuery = z.object({
  after: z.coerce
    .number()
    .int()
    .min(0)
    .optional()
    .openapi({ ...INTEGER, description: "The id of the last event that you have", example: 0 }),
  waitMs: integerParameter(0, 60_000)
    .default(0)
    .openapi({ description: "How long to wait for an event", example: 25_000 }),
});
