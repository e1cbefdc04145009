import { looseFields } from "./unknown-fields.ts";

// Standard Schema cannot ask for the first issue alone. To describe each of the 120,000 invalid values that fit in one frame, zod
// blocks the process for about a second. So for the libraries that allow it, a large input goes to a variant of the schema that
// stops early. It accepts the same inputs. The result is the same too, unless it is computed from the issues: the callback of
// zod's `catch()` or valibot's `fallback()` may see fewer of them.

/** An input with at most this many values cannot have many issues. */
const FEW_VALUES = 64;
/** An array or record that has this many issues skips its remaining items. */
const MAX_ISSUES = 20;

type Validate = (value: unknown) => unknown;

interface Schema {
  readonly "~standard": { readonly vendor: string; readonly validate: Validate };
}

const variants = new WeakMap<Schema, Validate | undefined>();

/** Like the schema's own `validate`, but the list of issues may be incomplete. */
export function validateUntilIssues<S extends Schema>(
  schema: S,
  value: unknown,
): ReturnType<S["~standard"]["validate"]> {
  const variant = countDown(value, FEW_VALUES) < 0 ? variantOf(schema) : undefined;
  const result = variant === undefined ? schema["~standard"].validate(value) : variant(value);
  return result as ReturnType<S["~standard"]["validate"]>;
}

/** Subtracts the number of values in arrays and plain objects, and stops below 0. */
function countDown(value: unknown, from: number): number {
  if (typeof value !== "object" || value === null) return from;
  let left = from;
  if (Array.isArray(value)) {
    left -= value.length;
    for (let index = 0; index < value.length && left >= 0; index += 1) left = countDown(value[index], left);
  } else if (Object.getPrototypeOf(value) === Object.prototype)
    for (const key in value) {
      if (left < 0) break;
      left = countDown((value as Record<string, unknown>)[key], left - 1);
    }
  return left;
}

function variantOf(schema: Schema): Validate | undefined {
  if (!variants.has(schema)) {
    try {
      variants.set(schema, createVariant(schema));
    } catch {
      // The library's internals have changed, so the schema itself is used.
      variants.set(schema, undefined);
    }
  }
  return variants.get(schema);
}

function createVariant(schema: Schema): Validate | undefined {
  const { vendor } = schema["~standard"];
  if (vendor === "valibot") return valibotVariant(schema);
  if (vendor !== "zod") return undefined;
  return isZod4(schema) ? new ZodCopier().copy(schema)["~standard"].validate : zod3Variant(schema);
}

function valibotVariant(schema: Schema): Validate | undefined {
  const { "~run": run } = looseFields<"~run">(schema);
  if (typeof run !== "function") return undefined;
  return (value) => run.call(schema, { value }, { ...valibotConfig(schema, run), abortEarly: true });
}

/** Valibot's global settings, whose `lang` selects the messages. Without importing it, they show only in what `validate` passes to `~run`. */
function valibotConfig(schema: Schema, run: unknown): object | undefined {
  let config: object | undefined;
  const record = (_dataset: unknown, given?: object): void => {
    config = given;
  };
  try {
    // False for a frozen schema. No code of the application runs before `~run` is restored.
    if (Reflect.set(schema, "~run", record)) schema["~standard"].validate(undefined);
  } finally {
    Reflect.set(schema, "~run", run);
  }
  return config;
}

/** Zod 3 adds each final issue to a list in its context. This list ends the validation at the first one. */
function zod3Variant(schema: Schema): Validate | undefined {
  const { _def: def, _parseSync: parse } = looseFields<"_def" | "_parseSync">(schema);
  if (typeof parse !== "function") return undefined;
  const standard = schema["~standard"];
  return (data) => {
    if ("async" in standard) return standard.validate(data);
    let first: unknown;
    const push = (issue: unknown): never => {
      first ??= issue;
      throw issue;
    };
    const common = { issues: Object.assign([], { push }), async: false };
    const parent = { common, path: [], schemaErrorMap: Object(def).errorMap, parent: null, data };
    try {
      const { status, value } = parse.call(schema, { data, path: [], parent });
      if (status === "valid") return { value };
    } catch {
      // Without an issue, the schema is asynchronous or has thrown. Zod deals with both.
    }
    return first === undefined ? standard.validate(data) : { issues: [first] };
  };
}

/** The parts of zod 4 that a copy needs. */
interface Zod extends Schema {
  readonly _zod: {
    readonly version?: { readonly major: number };
    readonly def: Readonly<Record<string, unknown>>;
    readonly constr: new (def: object) => Zod;
    readonly innerType?: Zod;
    readonly run: Run;
  };
}

interface Payload {
  readonly issues: { readonly code: string; readonly message?: string; readonly continue?: boolean }[];
}

type Run = (payload: Payload, context: { readonly async?: boolean }) => unknown;

/** The fields of a definition with schemas that run once for an input, and those that run for each of its items. */
const RUN_ONCE = ["innerType", "in", "out", "left", "right", "options", "items"];
const RUN_PER_ITEM = ["element", "rest", "catchall", "keyType", "valueType"];
const SKIPPED = "The remaining items were not validated.";
const END_LOOP = Symbol("end of the loop over the items");

/** Copies a schema, so that the application's own stays as it is. */
class ZodCopier {
  readonly #copies = new Map<Zod, Zod>();
  #hasIntersection = false;

  copy(schema: Zod): Zod {
    const copy = this.#copies.get(schema) ?? this.#create(schema);
    this.#copies.set(schema, copy);
    return copy;
  }

  #create(schema: Zod): Zod {
    const { constr: Type, def } = schema._zod;
    this.#hasIntersection ||= def["type"] === "intersection";
    /** The payload of the copy's innermost run. */
    let running: Payload | undefined;
    const changes = this.#copyParts(schema);
    const perItem = RUN_PER_ITEM.filter((field) => isZod4(def[field]));
    for (const field of perItem) {
      // A copy of a key's schema would lose what `partialRecord` has changed in it.
      const item = field === "keyType" ? (def[field] as Zod) : this.copy(def[field] as Zod);
      const value = withRun(item, (payload, context) => {
        if (running === undefined || !this.#skipsRest(running)) return item._zod.run(payload, context);
        // Even to skip the items takes zod long. An asynchronous run must go on, so that it awaits its promises.
        if (context.async === false) throw END_LOOP;
        return payload;
      });
      changes[field] = { value, enumerable: true, writable: true, configurable: true };
    }
    if (Object.keys(changes).length === 0) return schema;
    // Not a spread, because a default value is a getter that makes a new one each time.
    const { _cachedInner: _, ...fields } = Object.getOwnPropertyDescriptors(def);
    const copy = new Type(Object.defineProperties({}, { ...fields, ...changes }));
    if (perItem.length === 0) return copy;
    const { run } = copy._zod;
    const tracked: Run = (payload, context) => {
      const outer = running;
      running = payload;
      try {
        return run(payload, context);
      } catch (error) {
        if (error !== END_LOOP) throw error;
        return payload;
      } finally {
        running = outer;
      }
    };
    Object.assign(copy._zod, { run: tracked });
    return copy;
  }

  /** Shapes and lazy schemas are copied on demand, because they may contain the schema itself. */
  #copyParts(schema: Zod): PropertyDescriptorMap {
    const { def } = schema._zod;
    const copy = (part: unknown): unknown => (isZod4(part) ? this.copy(part) : part);
    const changes: PropertyDescriptorMap = {};
    const change = (field: string, get: () => unknown): void => {
      let value: unknown;
      changes[field] = { get: () => (value ??= get()), enumerable: true, configurable: true };
    };
    for (const field of RUN_ONCE) {
      const part = def[field];
      if (Array.isArray(part)) change(field, () => part.map(copy));
      else if (isZod4(part)) change(field, () => copy(part));
    }
    if (def["type"] === "lazy") change("getter", () => () => copy(schema._zod.innerType));
    if (def["type"] === "object")
      change("shape", () => {
        const shape: Readonly<Record<PropertyKey, unknown>> = Object(def["shape"]);
        return Object.fromEntries(Reflect.ownKeys(shape).map((key) => [key, copy(shape[key])]));
      });
    return changes;
  }

  /** Before it skips anything, it adds a fatal issue. So no unvalidated item reaches a refinement or the result. */
  #skipsRest({ issues }: Payload): boolean {
    if (issues.length < MAX_ISSUES) return false;
    const last = issues.at(-1);
    // An intersection forgives the keys that its other side knows.
    if (this.#hasIntersection && last?.code === "unrecognized_keys") return false;
    if (last?.message !== SKIPPED) issues.push({ code: "custom", message: SKIPPED, continue: false });
    return true;
  }
}

function isZod4(value: unknown): value is Zod {
  return (value as Partial<Zod> | null | undefined)?._zod?.version?.major === 4;
}

function withRun(schema: Zod, run: Run): Zod {
  return Object.create(schema, { _zod: { value: Object.create(schema._zod, { run: { value: run } }) } });
}
