import { expect } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { idOf, read, recordOf, type StoreTest, take } from "./stage.ts";

const ID = idOf("home");
const MIB = 2 ** 20;

export function describeSaves(test: StoreTest): void {
  test("a save can be repeated, and so can a deletion", async ({ store }) => {
    const { turn } = await take(store, ID);
    expect(await store.save(ID, turn, 1, recordOf("once"))).toBe("saved");
    expect(await store.save(ID, turn, 1, recordOf("once"))).toBe("saved");
    expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
    expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
    expect(await read(store, ID)).toBeUndefined();
  });

  test("a save that comes after a later one of its turn is refused", async ({ store }) => {
    const { turn } = await take(store, ID);
    expect(await store.save(ID, turn, 1, recordOf("first"))).toBe("saved");
    expect(await store.save(ID, turn, 10, recordOf("tenth"))).toBe("saved");
    expect(await store.save(ID, turn, 9, recordOf("ninth"))).toBe("superseded");
    expect(await store.save(ID, turn, 9, undefined)).toBe("superseded");
    expect(await read(store, ID)).toBe("tenth");
  });

  test("each turn counts its saves anew", async ({ store }) => {
    const former = await take(store, ID);
    await store.save(ID, former.turn, 5, recordOf("fifth"));
    const latest = await take(store, ID);
    expect(await store.save(ID, latest.turn, 1, recordOf("first"))).toBe("saved");
    expect(await read(store, ID)).toBe("first");
  });

  test("what was deleted can be saved again in the same turn, and a late deletion is refused", async ({
    store,
  }) => {
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, recordOf("before"));
    expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
    expect(await store.save(ID, turn, 1, recordOf("before"))).toBe("superseded");
    expect(await store.save(ID, turn, 3, recordOf("after"))).toBe("saved");
    expect(await store.save(ID, turn, 2, undefined)).toBe("superseded");
    expect(await read(store, ID)).toBe("after");
  });

  test("saves that overtake each other and come twice leave the last one", async ({ clients }) => {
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
    // At the same time, because some servers let writers of one object wait for seconds.
    await Promise.all([0, 1, 2].map(play));
  });

  test.for<[string, number]>([
    ["no byte, which is not the same as no state", 0],
    ["one byte", 1],
    ["every byte there is", 256],
    ["several MiB", 5 * MIB + 1],
  ])("a state of %s", async ([, length], { store }) => {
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

  test("a state that is a part of a larger buffer is saved without what is around it", async ({ store }) => {
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, { version: 1, state: Buffer.from("around home around").subarray(7, 11) });
    expect(await read(store, ID)).toBe("home");
  });

  test("who changes what was saved, or read, changes nothing in the store", async ({ store }) => {
    const { turn } = await take(store, ID);
    const state = Buffer.from("kept");
    await store.save(ID, turn, 1, { version: 1, state });
    state.fill("x");
    const { record } = await take(store, ID);
    expect(Buffer.from(record?.state ?? []).toString()).toBe("kept");
    record?.state.fill(0);
    expect(await read(store, ID)).toBe("kept");
  });

  test("a version as large as a number with every digit of a date", async ({ store }) => {
    const { turn } = await take(store, ID);
    await store.save(ID, turn, 1, { version: 20_261_231_235_959, state: Buffer.from("") });
    expect((await take(store, ID)).record?.version).toBe(20_261_231_235_959);
  });
}
