import { describe, expect } from "vitest";
import type { Key, KeyPage, ObjectStore } from "../../../src/features/objects/store.ts";
import { idOf, recordOf, type StoreTest, take } from "./fixture.ts";

async function put(store: ObjectStore, key: Key, type = "list"): Promise<bigint> {
  const id = idOf(key, { type });
  const { turn } = await take(store, id);
  await store.save(id, turn, 1, recordOf("state"));
  return turn;
}

/**
 * Returns the keys of all pages as sorted JSON. Pages are read through the clients in rotation, as different nodes
 * might read them.
 */
async function listAll(
  clients: readonly ObjectStore[],
  limit: number,
  prefix = "",
  type = "list",
): Promise<string[]> {
  const keys: Key[] = [];
  let after: string | undefined;
  for (let pages = 0; pages === 0 || after !== undefined; pages += 1) {
    const page = (await clients[pages % clients.length]?.list?.(type, { prefix, after, limit })) as KeyPage;
    expect(page.keys.length).toBeLessThanOrEqual(limit);
    keys.push(...page.keys);
    after = page.next;
  }
  return sorted(keys);
}

function sorted(keys: readonly Key[]): string[] {
  return keys.map((key) => JSON.stringify(key)).sort();
}

export function describeListing(test: StoreTest): void {
  describe("listing and reading stored objects", () => {
    test("object store's paginated listing returns the key of each saved object exactly once", async ({
      clients,
      store,
    }) => {
      expect(await listAll([store], 5)).toStrictEqual([]);
      const withPrefix = ["a", "ab", "a b/é", 'a"*[%_\\', ["a"], ["ab", "c"]];
      const keys = [...withPrefix, "A", "b", "ba", ["", "a"], '["a"]'];
      await Promise.all([
        ...keys.map((key) => put(store, key)),
        put(store, "other", "l*"),
        take(store, idOf("a0")),
      ]);
      await store.save(idOf("a1"), await put(store, "a1"), 2, undefined);
      expect(await listAll(clients, 2)).toStrictEqual(sorted(keys));
      expect(await listAll([store], 4, "a")).toStrictEqual(sorted(withPrefix));
      expect(await listAll([store], 1_000, 'a"*[%')).toStrictEqual(sorted(['a"*[%_\\']));
      expect(await listAll([store], 1_000, "", "l*")).toStrictEqual(['"other"']);
    });

    test("reading a durable object's stored state does not take ownership from its current owner", async ({
      clients: [owner, reader],
    }) => {
      const id = idOf("a");
      expect(await reader.read?.(id)).toBeUndefined();
      const { turn } = await take(owner, id);
      expect(await reader.read?.(id)).toBeUndefined();
      await owner.save(id, turn, 1, recordOf("first", 1_234.5));
      const record = await reader.read?.(id);
      expect(record).toMatchObject({ version: 1, alarmMs: 1_234.5 });
      expect(Buffer.from(record?.state ?? []).toString()).toBe("first");
      expect(await listAll([reader], 100)).toStrictEqual(['"a"']);
      expect(await owner.save(id, turn, 2, undefined)).toBe("saved");
      expect(await reader.read?.(id)).toBeUndefined();
    });
  });
}
