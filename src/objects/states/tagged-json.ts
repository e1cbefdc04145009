import { describeValue } from "../../kernel/describe.ts";
import { messageOf } from "../../kernel/errors.ts";
import { quote } from "../../kernel/quote.ts";
import { isRecord, looseFields } from "../../kernel/unknown-fields.ts";
import { ERRORS, VIEWS } from "../../kernel/value-builtins.ts";
import { flatten, type GraphNode, isBufferNode, NODE } from "../../kernel/value-graph.ts";
import { rebuild } from "../../kernel/value-rebuild.ts";
import { MAX_DEPTH, ValueWalk } from "../../kernel/value-walk.ts";

// A JSON form that keeps every value. What JSON lacks becomes an object with one of these keys. Both directions go through the
// graph of `flatten`, which already knows all types, shared references and cycles.

/** What each tag holds, for error messages. */
const TAGS: Readonly<Record<string, string>> = {
  $undefined: "true",
  $number: '"NaN", "Infinity", "-Infinity" or "-0"',
  $bigint: "a string of digits",
  $date: 'a time such as "2030-01-31T12:00:00.000Z", or null',
  $bytes: "base64",
  $buffer: "base64",
  $view: "[class, base64]",
  $regexp: "[source, flags]",
  $map: "an array of [key, value]",
  $set: "an array",
  $sparse: "[length, [[index, value], …]]",
  $boxed: "a primitive",
  $error: "{ class, hidden, fields }",
  $object: "an object",
  $dictionary: "an object",
  $shared: "[a new number, an object]",
  $ref: "the number of a $shared",
};

const NO_LIMIT = { name: "stateBytes", bytes: Number.MAX_SAFE_INTEGER } as const;
const UINT8 = VIEWS.indexOf(Uint8Array);
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;
const ISO_TIME = /^(?:\d{4}|[+-]\d{6})-\d\d-(\d\d)(?=[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)$)/;

export function toTaggedJson(value: unknown): unknown {
  if (!isRecord(value)) return primitiveToJson(value);
  return new JsonWriter(flatten(value, new ValueWalk("state", NO_LIMIT, 0))).part([0]);
}

/** @throws Error that names the invalid tag */
export function fromTaggedJson(json: unknown): unknown {
  const reader = new JsonReader();
  const root = reader.part(json, 0);
  reader.resolveReferences();
  if (!Array.isArray(root)) return root;
  try {
    return rebuild(reader.nodes, false).value;
  } catch (error) {
    throw new Error(`state is not a valid value: ${messageOf(error)}.`);
  }
}

function primitiveToJson(value: unknown): unknown {
  if (value === undefined) return { $undefined: true };
  if (typeof value === "bigint") return { $bigint: value.toString() };
  if (Object.is(value, -0)) return { $number: "-0" };
  return typeof value === "number" && !Number.isFinite(value) ? { $number: String(value) } : value;
}

function tagOf(object: object): string | undefined {
  const keys = Object.keys(object);
  return keys.length === 1 && Object.hasOwn(TAGS, keys[0] as string) ? keys[0] : undefined;
}

/** Splits a list into tuples. */
function tuplesOf(items: readonly unknown[], size: number): (readonly unknown[])[] {
  return Array.from({ length: items.length / size }, (_, index) =>
    items.slice(index * size, (index + 1) * size),
  );
}

class JsonWriter {
  readonly #nodes: readonly GraphNode[];
  readonly #uses: Uint32Array;
  /** The numbers of the shared nodes that have been written. */
  readonly #numbers = new Map<number, number>();

  constructor(nodes: readonly GraphNode[]) {
    this.#nodes = nodes;
    this.#uses = new Uint32Array(nodes.length);
    this.#uses[0] = 1;
    for (const node of nodes)
      for (const part of node) if (Array.isArray(part)) this.#uses[part[0]] = (this.#uses[part[0]] ?? 0) + 1;
  }

  readonly part = (part: unknown): unknown => {
    if (!Array.isArray(part)) return primitiveToJson(part);
    const index = part[0] as number;
    const node = this.#nodes[index] as GraphNode;
    if (this.#uses[index] === 1) return this.#node(node);
    const known = this.#numbers.get(index);
    if (known !== undefined) return { $ref: known };
    const number = this.#numbers.size + 1;
    this.#numbers.set(index, number);
    return { $shared: [number, this.#node(node)] };
  };

  #node(node: GraphNode): unknown {
    const [kind, first, second] = node;
    const pairs = (from: number): unknown[] => tuplesOf(node.slice(from).map(this.part), 2);
    switch (kind) {
      case NODE.OBJECT: {
        const object = this.#object(tuplesOf(node.slice(1), 2));
        return tagOf(object) === undefined ? object : { $object: object };
      }
      case NODE.DICTIONARY:
        return { $dictionary: this.#object(tuplesOf(node.slice(1), 2)) };
      case NODE.ARRAY:
        return node.slice(1).map(this.part);
      case NODE.SPARSE:
        return { $sparse: [first, pairs(2)] };
      case NODE.MAP:
        return { $map: pairs(1) };
      case NODE.SET:
        return { $set: node.slice(1).map(this.part) };
      case NODE.DATE:
        return { $date: Number.isNaN(first) ? null : new Date(first as number).toISOString() };
      case NODE.REGEXP:
        return { $regexp: [first, second] };
      case NODE.BUFFER:
        return { $buffer: base64Of(first) };
      case NODE.VIEW:
        if (isBufferNode(node)) return { $view: ["Buffer", base64Of(second)] };
        return first === UINT8
          ? { $bytes: base64Of(second) }
          : { $view: [VIEWS[first as number]?.name, base64Of(second)] };
      case NODE.BOXED:
        return { $boxed: this.part(first) };
      case NODE.ERROR: {
        const properties = tuplesOf(node.slice(2), 3);
        const hidden = this.#object(properties.filter(([, , isEnumerable]) => !isEnumerable));
        const fields = this.#object(properties.filter(([, , isEnumerable]) => isEnumerable));
        return { $error: { class: ERRORS[first as number]?.name, hidden, fields } };
      }
      default:
        // A large bigint, or minus zero.
        return primitiveToJson(rebuild([node]).value);
    }
  }

  #object(entries: readonly (readonly unknown[])[]): object {
    // `Object.fromEntries` preserves an own `__proto__` key, which assignment would lose.
    return Object.fromEntries(entries.map(([key, part]) => [key as string, this.part(part)]));
  }
}

function base64Of(bytes: unknown): string {
  const { buffer, byteLength, byteOffset } = bytes as Uint8Array;
  return Buffer.from(buffer, byteOffset, byteLength).toString("base64");
}

class JsonReader {
  readonly nodes: GraphNode[] = [];
  readonly #shared = new Map<unknown, number>();
  /** Parts that hold the number of a `$shared` until all are known: a tool that sorts keys can move a `$ref` to the front. */
  readonly #references: unknown[][] = [];

  /** Returns a primitive, or `[n]` for the n-th node. */
  part(json: unknown, depth: number): unknown {
    if (!isRecord(json)) return json;
    if (depth > MAX_DEPTH) throw new Error(`state is nested more than ${MAX_DEPTH} deep.`);
    const tag = Array.isArray(json) ? undefined : tagOf(json);
    const content = tag === undefined ? json : json[tag];
    const check = (isValid: boolean): void => {
      if (!isValid) throw new Error(`${tag} is ${describeValue(content)}. It must be ${TAGS[tag ?? ""]}.`);
    };
    switch (tag) {
      case "$undefined":
        check(content === true);
        return undefined;
      case "$number":
        check(["NaN", "Infinity", "-Infinity", "-0"].includes(content as string));
        return Number(content);
      case "$bigint":
        check(typeof content === "string" && /^-?\d+$/.test(content));
        return BigInt(content as string);
      case "$ref": {
        const reference = [content];
        this.#references.push(reference);
        return reference;
      }
      case "$shared": {
        const [number, inner] = isPair(content) ? content : [];
        const isNode = isRecord(inner) && !["$ref", "$shared"].includes(tagOf(inner) ?? "");
        check(typeof number === "number" && !this.#shared.has(number) && isNode);
        this.#shared.set(number, this.nodes.length);
        const part = this.part(inner, depth);
        check(Array.isArray(part));
        return part;
      }
    }
    const index = this.nodes.push([]) - 1;
    const node = nodeOf(tag, content, (inner) => this.part(inner, depth + 1));
    check(node !== undefined);
    this.nodes[index] = node as GraphNode;
    return [index];
  }

  resolveReferences(): void {
    for (const reference of this.#references) {
      const [number] = reference;
      if (!this.#shared.has(number)) throw new Error(`$ref is ${quote(number)}. It must be ${TAGS["$ref"]}.`);
      reference[0] = this.#shared.get(number);
    }
  }
}

/** @returns undefined if the content does not fit the tag */
function nodeOf(
  tag: string | undefined,
  content: unknown,
  part: (json: unknown) => unknown,
): GraphNode | undefined {
  const [first, second] = isPair(content) ? content : [];
  const properties = (object: object, ...rest: unknown[]): unknown[] =>
    Object.entries(object).flatMap(([key, value]) => [key, part(value), ...rest]);
  const pairs = (list: readonly (readonly unknown[])[]): unknown[] => list.flatMap((pair) => pair.map(part));
  switch (tag) {
    case "$date": {
      if (content === null) return [NODE.DATE, Number.NaN];
      const atMs = typeof content === "string" ? parseTime(content) : Number.NaN;
      return Number.isNaN(atMs) ? undefined : [NODE.DATE, atMs];
    }
    case "$bytes":
      return isBase64(content) ? [NODE.VIEW, UINT8, Buffer.from(content, "base64")] : undefined;
    case "$buffer":
      return isBase64(content) ? [NODE.BUFFER, Buffer.from(content, "base64")] : undefined;
    case "$view": {
      if (first === "Buffer" && isBase64(second))
        return [NODE.VIEW, UINT8, Buffer.from(second, "base64"), true];
      const which = VIEWS.findIndex(({ name }) => name === first);
      return which >= 0 && isBase64(second) ? [NODE.VIEW, which, Buffer.from(second, "base64")] : undefined;
    }
    case "$regexp":
      return typeof first === "string" && typeof second === "string"
        ? [NODE.REGEXP, first, second]
        : undefined;
    case "$map":
      return isPairs(content) ? [NODE.MAP, ...pairs(content)] : undefined;
    case "$set":
      return Array.isArray(content) ? [NODE.SET, ...content.map(part)] : undefined;
    case "$sparse":
      return isPairs(second) ? [NODE.SPARSE, first, ...pairs(second)] : undefined;
    case "$boxed":
      return [NODE.BOXED, part(content)];
    case "$error": {
      const { class: name, fields, hidden } = looseFields<"class" | "fields" | "hidden">(content);
      const which = ERRORS.findIndex((type) => type.name === name);
      if (which < 0 || !isObject(hidden) || !isObject(fields)) return undefined;
      return [NODE.ERROR, which, ...properties(hidden, false), ...properties(fields, true)];
    }
    default:
      if (tag === undefined && Array.isArray(content)) return [NODE.ARRAY, ...content.map(part)];
      if (!isObject(content)) return undefined;
      return [tag === "$dictionary" ? NODE.DICTIONARY : NODE.OBJECT, ...properties(content)];
  }
}

/** @returns NaN unless the text is an ISO time with a zone */
function parseTime(text: string): number {
  const [date, day] = ISO_TIME.exec(text) ?? [];
  // `Date.parse` would read February 30 as a day in March.
  if (new Date(`${date}T00:00:00Z`).getUTCDate() !== Number(day)) return Number.NaN;
  return Date.parse(text.replace(" ", "T"));
}

function isObject(json: unknown): json is object {
  return isRecord(json) && !Array.isArray(json);
}

function isPair(json: unknown): json is readonly [unknown, unknown] {
  return Array.isArray(json) && json.length === 2;
}

function isPairs(json: unknown): json is readonly (readonly [unknown, unknown])[] {
  return Array.isArray(json) && json.every(isPair);
}

function isBase64(json: unknown): json is string {
  return typeof json === "string" && json.length % 4 === 0 && BASE64.test(json);
}
