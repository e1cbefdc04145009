import { showKey } from "../errors/describe-value.ts";
import { InvalidArgumentError } from "../errors/errors.ts";
import { redact } from "../errors/redact.ts";
import { syncResult } from "../user-code.ts";
import { validateUntilIssues } from "./bounded-issues.ts";
import { hasMethod, looseFields, valueAt } from "./unknown-fields.ts";

/** A schema that implements Standard Schema version 1, as zod, valibot, arktype and others do. It must validate synchronously. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * Message schemas: one schema for all topics, an object with a schema per topic, or a function from a topic to its schema. A
 * topic without a schema accepts any message.
 */
export type TopicSchemas =
  | StandardSchema
  | Readonly<Record<string, StandardSchema>>
  | ((topic: string) => StandardSchema | undefined);

/**
 * The type of message that may be published to a topic, given schemas by topic. It is `unknown` if the topic is not known at
 * compile time. For a union of topics, it is the intersection of their input types.
 */
export type InputOf<Schemas, Topic extends string> =
  SenderTo<Schemas, Topic> extends (input: infer Input) => void ? Input : never;

/** One function type per topic. Inferring the parameter of a union of functions gives the intersection of their inputs. */
type SenderTo<Schemas, Topic extends string> = Topic extends keyof Schemas
  ? Schemas[Topic] extends StandardSchema<infer Input, infer _Output>
    ? (input: Input) => void
    : (input: unknown) => void
  : (input: unknown) => void;

/** The type of message that a topic's subscribers receive. For a union of topics, it is the union of their output types. */
export type OutputOf<Schemas, Topic extends string> = Topic extends keyof Schemas
  ? Schemas[Topic] extends StandardSchema<infer _Input, infer Output>
    ? Output
    : unknown
  : unknown;

/** The result of validating a message against a schema. */
type ValidationResult =
  | { readonly fits: true; readonly value: unknown }
  | { readonly fits: false; readonly keys: readonly PropertyKey[]; readonly expected: string };

export interface MessageValidator {
  /**
   * Validates a message against its topic's schema.
   *
   * @param copy returns a copy of the message, which the schema may modify. Not called if the topic has no schema
   * @returns undefined if the topic has no schema, so any message is valid
   * @throws InvalidArgumentError if the schema throws or returns an invalid result
   */
  validate(topic: string, copy: () => unknown): ValidationResult | undefined;
  /** Returns the expression by which error messages refer to the result of the topic's schema. */
  pathOf(topic: string): string;
}

/** @throws InvalidArgumentError if `messages` is not a valid `TopicSchemas` */
export function createValidator(messages: TopicSchemas | undefined): MessageValidator | undefined {
  if (messages === undefined) return undefined;
  const schemaOf = schemaLookup(messages);
  const pathOf = (topic: string): string => `${schemaPath(messages, topic)}["~standard"].validate(message)`;
  return {
    pathOf,
    validate: (topic, copy) => {
      const schema = schemaOf(topic);
      return schema === undefined ? undefined : validate(schema, copy(), pathOf(topic));
    },
  };
}

function schemaPath(messages: TopicSchemas, topic: string): string {
  if (isSchema(messages)) return "messages";
  return typeof messages === "function"
    ? `messages(${JSON.stringify(topic)})`
    : `messages[${JSON.stringify(topic)}]`;
}

/** Formats a path within a message for the `path` of errors, such as `.items[0]`. */
export function formatPath(keys: readonly PropertyKey[]): string {
  return keys.map((key) => (typeof key === "number" ? `[${key}]` : `.${String(key)}`)).join("");
}

/** Formats a path for the text of errors, without keys that may be secrets. */
export function showPath(keys: readonly PropertyKey[]): string {
  return formatPath(keys.map(showKey));
}

function schemaLookup(messages: TopicSchemas): (topic: string) => StandardSchema | undefined {
  // Check this first, because some libraries' schemas are functions.
  if (isSchema(messages)) return () => messages;
  if (typeof messages === "function") {
    return (topic) => {
      const schema = syncResult("messages", messages(topic));
      if (schema === undefined || isSchema(schema)) return schema;
      throw new InvalidArgumentError(`messages(${JSON.stringify(topic)})`, schema, "a Standard Schema");
    };
  }
  if (typeof messages !== "object" || messages === null) {
    throw new InvalidArgumentError("messages", messages, EXPECTED_SCHEMA);
  }
  const byTopic = new Map(Object.entries(messages));
  for (const [topic, schema] of byTopic) {
    if (!isSchema(schema))
      throw new InvalidArgumentError(`messages[${JSON.stringify(topic)}]`, schema, EXPECTED_SCHEMA);
  }
  return (topic) => byTopic.get(topic);
}

const EXPECTED_SCHEMA =
  "a Standard Schema such as one of zod, an object with a schema for each topic, or a function that returns one";

export function isSchema(value: unknown): value is StandardSchema {
  if ((typeof value !== "object" && typeof value !== "function") || value === null) return false;
  return "~standard" in value && hasMethod(value["~standard"], "validate");
}

function validate(schema: StandardSchema, message: unknown, path: string): ValidationResult {
  let result: unknown;
  try {
    result = validateUntilIssues(schema, message);
  } catch (error) {
    const message = `${path} threw an error. It must return a list of issues instead.`;
    const schemaError = new InvalidArgumentError(path, error, EXPECTED_RESULT, message);
    schemaError.cause = error;
    throw schemaError;
  }
  if (typeof result !== "object" || result === null)
    throw new InvalidArgumentError(path, result, EXPECTED_RESULT);
  if ("then" in result) {
    // The promise is never awaited, so prevent an unhandled rejection.
    Promise.resolve(result).catch(() => undefined);
    return { fits: false, keys: [], expected: "the schema must be synchronous and must not throw" };
  }
  const issues: unknown = "issues" in result ? result.issues : undefined;
  if (issues === undefined) return { fits: true, value: "value" in result ? result.value : undefined };
  if (!Array.isArray(issues)) throw new InvalidArgumentError(path, result, EXPECTED_RESULT);
  const [issue] = issues as readonly (Partial<SchemaIssue> | null | undefined)[];
  const { expected, keys } = readIssue(issue, message);
  return { fits: false, keys, expected };
}

/**
 * Returns where and why a schema refuses its input. `expected` does not repeat the input, which may be secret. `original` may, so
 * it is only for the client that sent the input.
 */
export function readIssue(
  issue: Partial<SchemaIssue> | null | undefined,
  input: unknown,
): { readonly keys: readonly PropertyKey[]; readonly expected: string; readonly original: string } {
  const keys = keysIn(issue?.path);
  const original = typeof issue?.message === "string" ? issue.message : "no reason given";
  return {
    keys,
    original,
    // On demand, because it searches the whole input.
    get expected() {
      return redact(original, [valueAt(input, keys), ...valuesIn(issue)], input);
    },
  };
}

/**
 * Returns what an issue itself says was refused, which differs from the input after a transform. Valibot has it in `input` and
 * `received`, and ArkType in `data` and `actual`.
 */
function valuesIn(issue: unknown): readonly unknown[] {
  const { actual, data, input, received } = looseFields<"actual" | "data" | "input" | "received">(issue);
  // Without a quotation mark these name a type or a length. With one, they may also be a parser's error with a piece of the input.
  const quotations = [actual, received].filter((text) => typeof text === "string" && /["']/.test(text));
  return [input, data, ...quotations];
}

const EXPECTED_RESULT = "a result with a value or a list of issues";

/** Returns the keys of an issue's path, or none if the path is malformed. The message is invalid either way. */
function keysIn(path: unknown): readonly PropertyKey[] {
  if (!Array.isArray(path)) return [];
  const keys = (path as readonly unknown[]).map((step) =>
    typeof step === "object" && step !== null && "key" in step ? step.key : step,
  );
  return keys.every(isKey) ? keys : [];
}

function isKey(value: unknown): value is PropertyKey {
  return typeof value === "string" || typeof value === "number" || typeof value === "symbol";
}
