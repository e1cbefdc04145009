import type { TestAPI } from "vitest";
import type {
  Claimed,
  Key,
  ObjectId,
  ObjectRecord,
  ObjectStore,
} from "../../../src/features/objects/store.ts";
import { withDeadline } from "../../../src/features/objects/stores/request.ts";

/** A store without anything in it. */
export interface ObjectStoreHarness extends AsyncDisposable {
  /** Another client of the same data, such as another process has. It ends with the harness. */
  open(): ObjectStore | Promise<ObjectStore>;
}

export interface Stage {
  readonly store: ObjectStore;
  /** Three clients of what `store` has, which is the first of them. */
  readonly clients: readonly [ObjectStore, ObjectStore, ObjectStore];
}

export type StoreTest = TestAPI<Stage>;

export function idOf(key: Key, { shard = 7, type = "list" } = {}): ObjectId {
  return { type, key, shard };
}

export function recordOf(text: string, alarmMs?: number): ObjectRecord {
  return { version: 1, alarmMs, state: Buffer.from(text) };
}

/** A save with a short deadline. */
export function saveWithin(
  timeoutMs: number,
  store: ObjectStore,
  id: ObjectId,
  turn: bigint,
  record = recordOf("saved"),
): Promise<"saved" | "superseded"> {
  return withDeadline(timeoutMs, (request) => store.save(id, turn, 1, record, request));
}

/** A claim that has to succeed. */
export async function take(store: ObjectStore, id: ObjectId, token?: bigint): Promise<Claimed> {
  const claimed = await store.claim(id, token);
  if (claimed === "superseded") throw new Error("superseded");
  return claimed;
}

/** What the object's state is, as the next one that claims it sees it. */
export async function read(store: ObjectStore, id: ObjectId): Promise<string | undefined> {
  const { record } = await take(store, id);
  return record && Buffer.from(record.state).toString();
}
