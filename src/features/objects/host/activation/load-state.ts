import { InvalidArgumentError } from "../../../../kernel/errors/errors.ts";
import { createValidator, formatPath, showPath } from "../../../../kernel/validation/schema.ts";
import { valueAt } from "../../../../kernel/validation/unknown-fields.ts";
import { Value } from "../../../../kernel/values/value.ts";
import type { Key, ObjectRecord } from "../../store.ts";
import type { AnyDefinition } from "../../types.ts";
import type { Answers } from "./answers.ts";
import { encodeState, isSameState, unpackState } from "./record.ts";
import { withUnknownFields } from "./unknown-fields.ts";

export interface LoadedState {
  /** The definition whose version and schema the state has. */
  readonly definition: AnyDefinition;
  /** The encoded state: a view into the stored record, or a separate buffer. */
  readonly state: Uint8Array;
  readonly answers: Answers;
  /** True if `state()`, `upgrade` or a schema default produced the state, so that the next load could give a different one. */
  readonly isUnsaved: boolean;
  readonly schemaError: Error | undefined;
}

/** Runs a user callback from the object definition. */
export type RunHook = (name: "state" | "upgrade", hook: () => unknown) => unknown;

/**
 * Decodes a stored record and upgrades its state to the current version. Without a record, creates the initial state.
 *
 * @throws what `state` or `upgrade` throws; Error for a version that the definition cannot read
 */
export async function loadState(
  definition: AnyDefinition,
  key: Key,
  record: ObjectRecord | undefined,
  run: RunHook,
): Promise<LoadedState> {
  const { version = 1 } = definition;
  const parts = record && unpackState(record.state);
  const answers = parts?.answers;
  const found = parts && Value.fromBytes(parts.state);
  const bytesOf = (value: Value): Uint8Array => (value === found ? value : value.ownedCopy()).bytes;
  let state: Value;
  if (record === undefined || found === undefined)
    state = encodeState(await run("state", () => definition.state(key)));
  else state = record.version === version ? found : await upgraded(definition, found, record, run);
  try {
    const parsed = applySchema(definition, state);
    return {
      definition,
      state: bytesOf(parsed),
      answers,
      isUnsaved: parsed !== found,
      schemaError: undefined,
    };
  } catch (error) {
    return { definition, state: bytesOf(state), answers, isUnsaved: false, schemaError: error as Error };
  }
}

async function upgraded(
  { upgrade, version = 1 }: AnyDefinition,
  state: Value,
  { version: from }: ObjectRecord,
  run: RunHook,
): Promise<Value> {
  const has = `The state of the object has version ${from}`;
  if (from > version) throw new Error(`${has}, and this program only knows version ${version}. Upgrade it.`);
  if (upgrade === undefined)
    throw new Error(`${has}, and its definition has no \`upgrade\` to version ${version}.`);
  const old = state.mutableCopy();
  return encodeState(checkReturned("upgrade", await run("upgrade", () => upgrade(old, from)), old));
}

/** @throws Error if a hook forgot its `return`, which would erase the state */
export function checkReturned(hook: "upgrade" | "merge", result: unknown, before: unknown): unknown {
  if (result !== undefined || before === undefined) return result;
  throw new Error(`${hook}() returned undefined. It must return the new state.`);
}

/**
 * Returns the schema's output plus the fields that it ignores, if parsing that again changes nothing. Otherwise returns the state
 * unchanged, because every change and every load would repeat a transform such as escaping, and corrupt the state.
 *
 * @throws InvalidArgumentError if the schema refuses the state
 */
export function applySchema(definition: AnyDefinition, state: Value): Value {
  if (definition.schema === undefined) return state;
  const output = parse(definition, state);
  try {
    const parsed = encodeState(output);
    const givesParsed = (input: Value): boolean => isSameState(encodeState(parse(definition, input)), parsed);
    if (isSameState(parsed, state) || !givesParsed(parsed)) return state;
    const whole = withUnknownFields(parsed, state, givesParsed);
    return isSameState(whole, state) ? state : whole;
  } catch {
    // The output cannot be stored, or the schema refuses it.
    return state;
  }
}

function parse({ schema }: AnyDefinition, state: Value): unknown {
  const judgement = createValidator(schema)?.validate("state", () => state.mutableCopy());
  if (judgement === undefined || judgement.fits) return judgement?.value;
  const { expected, keys } = judgement;
  const path = `state${formatPath(keys)}`;
  const message = `The state of the object does not fit its schema: state${showPath(keys)}: ${expected}`;
  throw new InvalidArgumentError(path, valueAt(state.get(), keys), expected, message);
}
