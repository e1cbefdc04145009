import { expect } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { idOf, read, recordOf, type StoreTest, take } from "./fixture.ts";

const ID = idOf("home");
const MIB = 2 ** 20;

export function describeSaves(test: StoreTest): void {
  test("saves and deletions in an object store are idempotent", async ({ store }) => {
    const { turn } = await take(store, ID);
    expect(await store.save(ID, turn, 1, recordOf("once"))).toBe("saved");
    expect(await store.save(ID, turn, 1, recordOf("once"))).toBe("saved");
    expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
    expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
    expect(await read(store, ID)).toBeUndefined();
  });

  test("object store keeps a state with a lone surrogate", async ({ store }) => {
    const state = { preview: "well done \ud83d" };
    const { bytes } = Value.encode(state, { name: "stateBytes", bytes: MIB }, "state");
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, { ...recordOf(""), state: bytes });
    const { record } = await take(store, ID);
    expect(record && Value.fromBytes(record.state).get()).toEqual(state);
  });

  test("object store rejects a save with a lower sequence number than the last one", async ({ store }) => {
    const { turn } = await take(store, ID);
    expect(await store.save(ID, turn, 1, recordOf("first"))).toBe("saved");
    expect(await store.save(ID, turn, 10, recordOf("tenth"))).toBe("saved");
    expect(await store.save(ID, turn, 9, recordOf("ninth"))).toBe("superseded");
    expect(await store.save(ID, turn, 9, undefined)).toBe("superseded");
    expect(await read(store, ID)).toBe("tenth");
  });

  test("the object store accepts a lower save sequence number from an object's new owner", async ({
    store,
  }) => {
    const former = await take(store, ID);
    await store.save(ID, former.turn, 5, recordOf("fifth"));
    const latest = await take(store, ID);
    expect(await store.save(ID, latest.turn, 1, recordOf("first"))).toBe("saved");
    expect(await read(store, ID)).toBe("first");
  });

  test("object store ignores an old deletion that arrives after a newer save", async ({ store }) => {
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, recordOf("before"));
    expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
    expect(await store.save(ID, turn, 1, recordOf("before"))).toBe("superseded");
    expect(await store.save(ID, turn, 3, recordOf("after"))).toBe("saved");
    expect(await store.save(ID, turn, 2, undefined)).toBe("superseded");
    expect(await read(store, ID)).toBe("after");
  });

  test("after reordered and duplicated saves, object store keeps the highest sequence number", async ({
    clients,
  }) => {
    const random = new SeededRandom("overtaking");
    const play = async (round: number): Promise<void> => {
      const id = idOf(`round ${round}`);
      const { turn } = await take(clients[0], id);
      const sent = Array.from({ length: 24 }, (_, index) => ({
        seq: 1 + (index % 12),
        order: random.u32(),
      })).sort((one, other) => one.order - other.order);
      const results = await Promise.all(
        sent.map(({ seq }, index) =>
          (clients[index % 3] ?? clients[0]).save(id, turn, seq, recordOf(`${round}/${seq}`)),
        ),
      );
      expect(results.filter((_, index) => sent[index]?.seq === 12)).toEqual(["saved", "saved"]);
      expect(await read(clients[1], id)).toBe(`${round}/12`);
    };
    // Run the rounds concurrently, because some servers delay competing writers of one object for seconds.
    await Promise.all([0, 1, 2].map(play));
  });

  test.for<[string, number]>([
    ["zero bytes, which differs from no state", 0],
    ["one byte", 1],
    ["all 256 byte values", 256],
    ["several MiB", 5 * MIB + 1],
  ])("object store reads back a saved state byte for byte: %s", async ([, length], { store }) => {
    const state = new Uint8Array(length).map((_, index) => index ^ (index >>> 8));
    const { turn } = await take(store, ID);
    expect(await store.save(ID, turn, 1, { version: 0, state })).toBe("saved");
    const { record } = await take(store, ID);
    expect(record?.state).toBeInstanceOf(Uint8Array);
    expect(record?.state).toHaveLength(length);
    expect(Buffer.compare(record?.state ?? Buffer.from("none"), state)).toBe(0);
    expect(record).toMatchObject({ version: 0 });
    expect(record?.alarmMs).toBeUndefined();
  });

  test("object store saves only the bytes of a buffer slice, not the whole underlying buffer", async ({
    store,
  }) => {
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, { version: 1, state: Buffer.from("around home around").subarray(7, 11) });
    expect(await read(store, ID)).toBe("home");
  });

  test("mutating a saved or loaded buffer does not change the stored state", async ({ store }) => {
    const { turn } = await take(store, ID);
    const state = Buffer.from("kept");
    await store.save(ID, turn, 1, { version: 1, state });
    state.fill("x");
    const { record } = await take(store, ID);
    expect(Buffer.from(record?.state ?? []).toString()).toBe("kept");
    record?.state.fill(0);
    expect(await read(store, ID)).toBe("kept");
  });

  test("object store keeps a 14-digit state version, such as a timestamp", async ({ store }) => {
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, { version: 20_261_231_235_959, state: Buffer.from("") });
    expect((await take(store, ID)).record?.version).toBe(20_261_231_235_959);
  });
}
