import { describeValue } from "../../kernel/errors/describe-value.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { CHECKED, SCHEMA, WRAPPED } from "../../kernel/validation/checked.ts";
import { checkWholeNumber } from "../../kernel/validation/options.ts";
import {
  createValidator,
  formatPath,
  type StandardSchema,
  showPath,
} from "../../kernel/validation/schema.ts";
import { checkText } from "../../kernel/validation/text.ts";
import { valueAt } from "../../kernel/validation/unknown-fields.ts";
import { checkFields, checkMethods } from "../methods/definition.ts";
import type { AnyObjectType, Calls, ObjectDefinition, ObjectType, Reads, Self } from "./types.ts";

const FIELD_TYPES: Readonly<Record<keyof ObjectDefinition<unknown, Calls<unknown>, Reads<unknown>>, string>> =
  {
    state: "function",
    calls: "object",
    reads: "object",
    schema: "any",
    version: "number",
    upgrade: "function",
    strict: "boolean",
    idleMs: "number",
    together: "function",
    merge: "function",
    onStart: "function",
    onAlarm: "function",
    onStop: "function",
  };
const REQUIRED = ["state", "calls"];

/**
 * Defines an object type: keyed state, and the calls that change it. `node.host(type)` runs objects of the type, and
 * `node.object(type, key)` calls one from any node.
 * The name has at most 200 bytes.
 *
 * @throws InvalidArgumentError
 * @example
 * ```ts
 * import { defineObject, fileObjects } from "rollcall";
 *
 * const Counter = defineObject("counter", {
 *   state: () => ({ count: 0 }),
 *   calls: { add: (self, amount: number) => (self.state.count += amount) },
 * });
 * node.host(Counter, { store: fileObjects("data") });
 * console.log(await node.object(Counter, "visits").add(1));
 * ```
 */
export function defineObject<S, C extends Calls<S>, R extends Reads<S>>(
  name: string,
  definition: ObjectDefinition<S, C, R>,
): ObjectType<S, C, R> {
  checkText(name, "name", 200);
  if (typeof definition !== "object" || definition === null)
    throw new InvalidArgumentError("definition", definition, "an object with `state` and `calls`");
  checkFields(definition, FIELD_TYPES, "an object", REQUIRED);
  checkMethods(definition, ["calls", "reads"], "the object");
  const { idleMs = 1, version = 1 } = definition;
  checkWholeNumber("definition.version", version);
  if (!(idleMs > 0)) throw new InvalidArgumentError("definition.idleMs", idleMs, "milliseconds above 0");
  return { name, definition };
}

/**
 * Wraps a method of an object or a service so that a schema (zod, valibot, arktype) validates its input before `run` gets it. Use it for untrusted input,
 * such as from browsers. Invalid input makes the call throw `InvalidArgumentError`. Further arguments are passed on unchecked.
 */
export function checked<S, In, Value, Out, Rest extends unknown[] = [], First = Self<S>>(
  schema: StandardSchema<In, Value>,
  run: (self: First, input: Value, ...rest: Rest) => Out,
): (self: First, input: In, ...rest: Rest) => Out {
  const validator = createValidator(schema as StandardSchema);
  const call = (self: First, input: In, ...rest: Rest): Out => {
    const judgement = validator?.validate("input", () => input);
    if (judgement === undefined || judgement.fits)
      return run(self, (judgement === undefined ? input : judgement.value) as Value, ...rest);
    const { expected, keys } = judgement;
    const part = valueAt(input, keys);
    const path = `input${formatPath(keys)}`;
    const message = `input${showPath(keys)} is ${describeValue(part)}. The call's schema does not accept it: ${expected}`;
    throw new InvalidArgumentError(path, part, expected, message);
  };
  Object.defineProperties(call, { [WRAPPED]: { value: run }, [SCHEMA]: { value: schema } });
  return validator === undefined ? call : Object.defineProperty(call, CHECKED, { value: true });
}

/**
 * Refers to an object type by name, for a program that calls its objects without having their code: `objectNamed<typeof
 * List>("list")`.
 *
 * @throws InvalidArgumentError for an invalid name
 */
export function objectNamed<D extends AnyObjectType>(name: string): D {
  return { name: checkText(name, "name", 200), definition: { calls: {} } } as unknown as D;
}
