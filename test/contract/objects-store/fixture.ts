import type { TestAPI } from "vitest";
import type {
  Claimed,
  Key,
  ObjectId,
  ObjectRecord,
  ObjectStore,
} from "../../../src/features/objects/store.ts";
import { withDeadline } from "../../../src/features/objects/stores/request.ts";

/** Gives the contract tests access to an empty object store. */
export interface ObjectStoreHarness extends AsyncDisposable {
  /** Opens another client for the same data, as another process would. It is closed with the harness. */
  open(): ObjectStore | Promise<ObjectStore>;
}

export interface StoreFixture {
  readonly store: ObjectStore;
  /** Three clients for the same data. The first one is `store`. */
  readonly clients: readonly [ObjectStore, ObjectStore, ObjectStore];
}

export type StoreTest = TestAPI<StoreFixture>;

export function idOf(key: Key, { shard = 7, type = "list" } = {}): ObjectId {
  return { type, key, shard };
}

export function recordOf(text: string, alarmMs?: number): ObjectRecord {
  return { version: 1, alarmMs, state: Buffer.from(text) };
}

/** Saves a record with a short deadline. */
export function saveWithin(
  timeoutMs: number,
  store: ObjectStore,
  id: ObjectId,
  turn: bigint,
  record = recordOf("saved"),
): Promise<"saved" | "superseded"> {
  return withDeadline(timeoutMs, (request) => store.save(id, turn, 1, record, request));
}

/** Claims an object, and throws if the claim is rejected. */
export async function take(store: ObjectStore, id: ObjectId, token?: bigint): Promise<Claimed> {
  const claimed = await store.claim(id, token);
  if (claimed === "superseded") throw new Error("superseded");
  return claimed;
}

/** Claims the object and returns its stored state as text. */
export async function read(store: ObjectStore, id: ObjectId): Promise<string | undefined> {
  const { record } = await take(store, id);
  return record && Buffer.from(record.state).toString();
}
