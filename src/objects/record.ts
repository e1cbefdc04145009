import { LimitExceededError } from "../kernel/errors.ts";
import { MalformedError } from "../kernel/malformed.ts";
import { pack, unpack } from "../kernel/msgpack.ts";
import { Value } from "../kernel/value.ts";
import { thawed } from "../pubsub/mutable-copy.ts";
import { judgeOf, pathTo } from "../pubsub/schema.ts";
import type { Key, ObjectRecord } from "./store.ts";
import type { AnyDefinition } from "./types.ts";

/** The largest state, in bytes of its encoding. Large states cost time at each call: cut them up into several objects. */
const STATE = { name: "stateBytes", bytes: 16 * 1_048_576 } as const;

/** How many answers to named calls an object keeps. */
const ANSWERS = 64;

/** The answers to the last named calls, the oldest first. */
export type Answers = ReadonlyMap<string, Uint8Array>;

const NO_ANSWERS: Answers = new Map();

/** @throws InvalidArgumentError, LimitExceededError when it cannot be kept */
export function encodeState(state: unknown): Value {
  try {
    return Value.encode(state, STATE, "self.state");
  } catch (error) {
    if (!(error instanceof LimitExceededError)) throw error;
    const mib = STATE.bytes / 1_048_576;
    throw new LimitExceededError(
      STATE.name,
      STATE.bytes,
      "The state of the object is too large",
      `at most ${mib} MiB`,
    );
  }
}

/** What a store keeps: the state, and the answers that belong to it. */
export function packState(state: Value, answers: Answers): Uint8Array {
  return pack(answers.size === 0 ? [state.bytes] : [state.bytes, [...answers]]);
}

/**
 * The state that a record stands for, in the form that the definition has today. Without a record: that of a new object.
 *
 * @throws what `state`, `upgrade` or `schema` of the definition throws; Error for a state that is newer than the definition
 */
export function loadState(definition: AnyDefinition, key: Key, record: ObjectRecord | undefined): Loaded {
  if (record === undefined) return { state: encodeState(definition.state(key)), answers: NO_ANSWERS };
  const loaded = unpackState(record.state);
  const { schema, upgrade, version = 1 } = definition;
  if (record.version > version)
    throw new Error(
      `The state of the object has version ${record.version}, and this program only knows version ${version}. Upgrade it.`,
    );
  if (record.version === version && schema === undefined) return loaded;
  let state: unknown = thawed(loaded.state.get());
  if (record.version < version) {
    if (upgrade === undefined)
      throw new Error(
        `The state of the object has version ${record.version}, and its definition has no \`upgrade\` to version ${version}.`,
      );
    state = upgrade(state, record.version);
  }
  const judgement = judgeOf(schema)?.judge("state", () => state);
  if (judgement?.fits === false)
    throw new Error(
      `The saved state of the object does not fit its schema: state${pathTo(judgement.keys)}: ${judgement.expected}`,
    );
  return { state: encodeState(judgement === undefined ? state : judgement.value), answers: loaded.answers };
}

interface Loaded {
  readonly state: Value;
  readonly answers: Answers;
}

/** @throws MalformedError */
function unpackState(bytes: Uint8Array): Loaded {
  const parts = unpack(bytes);
  const [state, answers = []] = Array.isArray(parts) ? (parts as readonly unknown[]) : [];
  if (!(state instanceof Uint8Array) || !Array.isArray(answers))
    throw new MalformedError("not the state of an object");
  return { state: Value.fromBytes(state).kept(), answers: new Map(answers.map(checkAnswer)) };
}

function checkAnswer(entry: unknown): readonly [string, Uint8Array] {
  const [id, bytes] = Array.isArray(entry) ? (entry as readonly unknown[]) : [];
  if (typeof id === "string" && bytes instanceof Uint8Array) return [id, new Uint8Array(bytes)];
  throw new MalformedError("not the answer of an object");
}

export function withAnswer(answers: Answers, id: string, answer: Uint8Array): Answers {
  return new Map([...answers, [id, answer] as const].slice(-ANSWERS));
}
