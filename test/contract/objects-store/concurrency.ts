import { expect } from "vitest";
import type { ObjectId, ObjectStore } from "../../../src/features/objects/store.ts";
import { deferred } from "../../../src/runtime/waiting/waits.ts";
import { idOf, read, recordOf, type StoreTest, take } from "./fixture.ts";

/** More than the 64 operations that the file store runs at once, and the 50 connections of an S3 client. */
const OBJECTS = 80;
const TURNS = 8;
const SAVES = 3;

/** The entries that the store acknowledged and rejected, across all clients. */
interface History {
  readonly saved: string[];
  readonly superseded: string[];
}

/** Returns a function whose promises resolve once it has been called `count` times. */
function barrier(count: number): () => Promise<void> {
  const allArrived = deferred<void>();
  let arrived = 0;
  return () => {
    arrived += 1;
    if (arrived === count) allArrived.resolve();
    return allArrived.promise;
  };
}

/**
 * Claims the object repeatedly and appends entries to its state, which is a list.
 *
 * @param meet awaited between the first claim and its first save
 */
async function addEntries(
  store: ObjectStore,
  id: ObjectId,
  who: string,
  history: History,
  meet?: () => Promise<void>,
): Promise<void> {
  for (let round = 0; round < TURNS; round += 1) {
    const savedBefore = [...history.saved];
    const { record, turn } = await take(store, id);
    const entries = entriesOf(record && Buffer.from(record.state).toString());
    expect(entries).toEqual(expect.arrayContaining(savedBefore));
    if (round === 0) await meet?.();
    for (let seq = 1; seq <= SAVES; seq += 1) {
      const entry = `${who}/${round}/${seq}`;
      entries.push(entry);
      const result = await store.save(id, turn, seq, recordOf(entries.join()));
      history[result].push(entry);
      if (result === "superseded") break;
    }
  }
}

function entriesOf(text: string | undefined): string[] {
  return text === undefined ? [] : text.split(",");
}

export function describeConcurrency(test: StoreTest): void {
  test("with concurrent clients, object store keeps every acknowledged save and no rejected one", async ({
    clients,
  }) => {
    const histories = await Promise.all(
      ["one", "two", "three"].map(async (key) => {
        const history: History = { saved: [], superseded: [] };
        // All clients claim the object before any of them saves, whatever the timing. After that they race.
        const meet = barrier(clients.length);
        await Promise.all(
          clients.map((client, who) => addEntries(client, idOf(key), `${who}`, history, meet)),
        );
        // On a slow store, the clients may have superseded each other every time.
        await addEntries(clients[0], idOf(key), "last", history);
        const entries = entriesOf(await read(clients[0], idOf(key)));
        expect([...entries].sort()).toEqual([...history.saved].sort());
        return history;
      }),
    );
    for (const { saved } of histories) expect(saved.length).toBeGreaterThan(0);
    // Only one of the simultaneous first claims can be the latest, so the others' saves are rejected.
    for (const { superseded } of histories)
      expect(superseded.filter((entry) => entry.endsWith("/0/1")).length).toBeGreaterThanOrEqual(
        clients.length - 1,
      );
  });

  test("object store does not mix up the states of many objects loaded and saved concurrently", async ({
    clients,
  }) => {
    const ids = Array.from({ length: OBJECTS }, (_, index) =>
      idOf(["user", `${index}`], { shard: index % 8 }),
    );
    for (const round of ["first", "second"]) {
      const results = await Promise.all(
        ids.map(async (id, index) => {
          const store = clients[index % 2] ?? clients[0];
          const { turn } = await take(store, id);
          return store.save(id, turn, 1, recordOf(`${round} ${index}`, index));
        }),
      );
      expect(results.filter((result) => result !== "saved")).toEqual([]);
    }
    expect(await Promise.all(ids.map((id) => read(clients[0], id)))).toEqual(
      ids.map((_, index) => `second ${index}`),
    );
    const due = await Promise.all(
      Array.from({ length: 8 }, (_, shard) => clients[1].due("list", shard, OBJECTS, OBJECTS)),
    );
    expect(due.flat()).toHaveLength(OBJECTS);
  });
}
