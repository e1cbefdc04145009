import type { PresenceMeta, Presences } from "../../../index.ts";

interface EncodedMeta {
  readonly ref: string;
  /** Undefined if the metadata cannot be encoded. */
  readonly json: string | undefined;
}

type Table = ReadonlyMap<string, readonly EncodedMeta[]>;

/**
 * The presences of one topic as JSON. Each meta is encoded once, and the whole state once per change. A meta that JSON cannot
 * encode is left out: code that tracks presences without channels can use any value.
 */
export class PresenceTexts {
  readonly #onInvalid: (key: string, error: unknown) => void;
  #table = new Map<string, readonly EncodedMeta[]>();
  #state: string | undefined;

  /** @param onInvalid called once for each meta that is left out */
  constructor(onInvalid: (key: string, error: unknown) => void) {
    this.#onInvalid = onInvalid;
  }

  /** The payload of `presence_state`. */
  get state(): string {
    this.#state ??= jsonOf(this.#table);
    return this.#state;
  }

  /** Replaces all presences. */
  reset(presences: Presences): void {
    const known = new Map([...this.#table.values()].flat().map((meta) => [meta.ref, meta] as const));
    this.#table = this.#encodeAll(presences, known);
    this.#state = undefined;
  }

  /**
   * Applies a diff as the client does: joins first, and metas are identified by `phx_ref`.
   *
   * @returns the payload of `presence_diff`, or undefined if it would be empty
   */
  change(joins: Presences, leaves: Presences): string | undefined {
    const joined = this.#encodeAll(joins);
    for (const [key, metas] of joined) this.#table.set(key, [...(this.#table.get(key) ?? []), ...metas]);
    const left = new Map<string, readonly EncodedMeta[]>();
    for (const [key, { metas }] of Object.entries(leaves)) {
      const gone = new Set(metas.map(({ phx_ref }) => phx_ref));
      const known = this.#table.get(key) ?? [];
      left.set(
        key,
        known.filter(({ ref }) => gone.has(ref)),
      );
      const remaining = known.filter(({ ref }) => !gone.has(ref));
      if (remaining.length === 0) this.#table.delete(key);
      else this.#table.set(key, remaining);
    }
    if (isEmpty(joined) && isEmpty(left)) return undefined;
    this.#state = undefined;
    return `{"joins":${jsonOf(joined)},"leaves":${jsonOf(left)}}`;
  }

  #encodeAll(
    presences: Presences,
    known?: ReadonlyMap<string, EncodedMeta>,
  ): Map<string, readonly EncodedMeta[]> {
    const entries = Object.entries(presences).map(
      ([key, { metas }]) =>
        [key, metas.map((meta) => known?.get(meta.phx_ref) ?? this.#encode(key, meta))] as const,
    );
    return new Map(entries);
  }

  #encode(key: string, meta: PresenceMeta): EncodedMeta {
    try {
      return { ref: meta.phx_ref, json: JSON.stringify(meta, withoutBufferJson) };
    } catch (error) {
      this.#onInvalid(key, error);
      return { ref: meta.phx_ref, json: undefined };
    }
  }
}

/** Clients get a Buffer in the same form as a Uint8Array, whichever release it came from. */
function withoutBufferJson(this: Readonly<Record<string, unknown>>, key: string, json: unknown): unknown {
  const value = this[key];
  return value instanceof Buffer ? new Uint8Array(value) : json;
}

function isEmpty(table: Table): boolean {
  return [...table.values()].every((metas) => metas.every(({ json }) => json === undefined));
}

function jsonOf(table: Table): string {
  const entries: string[] = [];
  for (const [key, metas] of table) {
    const texts = metas.flatMap(({ json }) => (json === undefined ? [] : [json]));
    if (texts.length > 0) entries.push(`${JSON.stringify(key)}:{"metas":[${texts.join(",")}]}`);
  }
  return `{${entries.join(",")}}`;
}
