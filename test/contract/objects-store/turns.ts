import { expect } from "vitest";
import { MAX_TOKEN } from "../../../src/lease/limits.ts";
import { idOf, read, recordOf, type StoreTest, take } from "./fixture.ts";

const ID = idOf("home");

export function describeTurns(test: StoreTest): void {
  test("taking ownership of a durable object that was never saved returns no state", async ({ store }) => {
    const { record, turn } = await take(store, ID);
    expect(record).toBeUndefined();
    expect(turn).toBeTypeOf("bigint");
  });

  test("taking ownership of a durable object returns its last saved state, whichever client saved it", async ({
    clients,
  }) => {
    const [one, other] = clients;
    const { turn } = await take(one, ID);
    const saved = { version: 3, alarmMs: 1_800_000_000_000, state: Buffer.from("milk") };
    expect(await one.save(ID, turn, 1, saved)).toBe("saved");
    const { record } = await take(other, ID);
    expect(record).toMatchObject({ version: 3, alarmMs: 1_800_000_000_000 });
    expect(await read(one, ID)).toBe("milk");
  });

  test("the object store never reuses an object's ownership epoch, even after the object is deleted", async ({
    clients,
  }) => {
    const turns: bigint[] = [];
    for (let round = 0; round < 4; round += 1) {
      for (const client of clients) {
        const { turn } = await take(client, ID);
        turns.push(turn);
        await client.save(ID, turn, 1, recordOf("here"));
        if (round % 2 === 0) await client.save(ID, turn, 2, undefined);
      }
    }
    expect(new Set(turns).size).toBe(12);
  });

  test("only one client can save a durable object after several take ownership concurrently", async ({
    clients,
  }) => {
    const claims = await Promise.all([...clients, ...clients, ...clients].map((client) => take(client, ID)));
    expect(new Set(claims.map(({ turn }) => turn)).size).toBe(9);
    const results: string[] = [];
    for (const { turn } of claims) results.push(await clients[0].save(ID, turn, 1, recordOf(`${turn}`)));
    expect(results.filter((result) => result === "saved")).toHaveLength(1);
    expect(await read(clients[0], ID)).toBe(`${claims[results.indexOf("saved")]?.turn}`);
  });

  test("taking ownership of a durable object immediately blocks saves and deletions by the previous owner", async ({
    clients,
  }) => {
    const [one, other] = clients;
    const former = await take(one, ID);
    await one.save(ID, former.turn, 1, recordOf("before"));
    const latest = await take(other, ID);
    expect(await one.save(ID, former.turn, 2, recordOf("late"))).toBe("superseded");
    expect(await one.save(ID, former.turn, 3, undefined)).toBe("superseded");
    expect(await other.save(ID, latest.turn, 1, recordOf("after"))).toBe("saved");
    expect(await one.save(ID, former.turn, 4, recordOf("late"))).toBe("superseded");
    expect(await read(one, ID)).toBe("after");
  });

  test("a previous owner cannot restore a durable object that the new owner deleted", async ({ store }) => {
    const former = await take(store, ID);
    await store.save(ID, former.turn, 1, recordOf("before"));
    const latest = await take(store, ID);
    await store.save(ID, latest.turn, 1, undefined);
    expect(await store.save(ID, former.turn, 2, recordOf("late"))).toBe("superseded");
    expect(await read(store, ID)).toBeUndefined();
  });

  test("object store refuses ownership to a client with an outdated fencing token", async ({ clients }) => {
    const [one, other] = clients;
    const highest = BigInt(MAX_TOKEN);
    const { turn } = await take(one, ID, highest);
    expect(await other.claim(ID, highest - 1n)).toBe("superseded");
    expect(await other.claim(ID, 0n)).toBe("superseded");
    expect(await one.save(ID, turn, 1, recordOf("mine"))).toBe("saved");
    expect(await other.claim(ID, highest - 1n)).toBe("superseded");
    const again = await take(other, ID, highest);
    await other.save(ID, again.turn, 1, undefined);
    expect(await one.claim(ID, highest - 1n)).toBe("superseded");
  });

  test("object store compares fencing tokens as numbers, not as strings", async ({ store }) => {
    await take(store, ID, 9n);
    await take(store, ID, 10n);
    expect(await store.claim(ID, 9n)).toBe("superseded");
  });

  test("object store still rejects an old fencing token after an owner without a token takes over", async ({
    store,
  }) => {
    await take(store, ID, 8n);
    await take(store, ID);
    expect(await store.claim(ID, 7n)).toBe("superseded");
    await take(store, ID, 8n);
  });
}
