import { expect, test } from "vitest";
import { ITEMS_PER_REQUEST, MAX_TOKEN } from "../../../src/lease/limits.ts";
import { type Get, SERVER } from "./fixture.ts";
import { VALUE } from "./session-client.ts";

const NONE = { ticket: undefined, ahead: 0 };

export function describeVotes(get: Get): void {
  test("a lease server grants a name once, and returns the current holder to a second client", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    const token = await a.take("x", { claim: 7 });
    const vote = { session: a.id, claim: 7, token };
    const result = await b.acquire("x");
    expect(result).toMatchObject({ kind: "held", vote, ...NONE });
    if (result.kind !== "held") throw new Error("unreachable");
    expect(Buffer.from(result.vote.value)).toEqual(Buffer.from(VALUE));
    expect(result.leftMs).toBeGreaterThan(0);
    expect(result.leftMs).toBeLessThanOrEqual(get().ttlMs);
    expect(await b.read("x")).toMatchObject({ kind: "vote", vote });
    expect(await b.read("y")).toEqual({ kind: "none" });
  });

  test("a lease server refuses a second acquire of a lease, even from the client that holds it", async () => {
    const a = await get().member("a");
    await a.take("x", { claim: 1 });
    expect(await a.acquire("x", { claim: 2 })).toMatchObject({ kind: "held", vote: { claim: 1 } });
    await a.release("x", { claim: 2 });
    expect(await a.read("x")).toMatchObject({ kind: "vote", vote: { claim: 1 } });
  });

  test("only the holder of a lease can release it on the server", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    await a.take("x");
    await b.release("x");
    expect(await b.acquire("x")).toMatchObject({ kind: "held" });
    await a.release("x");
    expect(await b.acquire("x")).toMatchObject({ kind: "granted" });
  });

  test("a lease server refuses to replicate a lease that it has already granted to another client", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    expect(await a.confirm("x", 200, "attach")).toBe("stored");
    expect(await a.confirm("x", 200, "attach")).toBe("stored");
    expect(await b.confirm("x", 300, "attach")).toBe("lost");
    await a.ask("close", {});
    expect(await b.confirm("x", 300, "attach")).toBe("stored");
    expect(await b.read("x")).toMatchObject({ vote: { session: b.id, token: 300 } });
  });

  test("a lease server answers a maximum-size batch of lease requests in order", async () => {
    const a = await get().member("a");
    const odd = ["0", "a.b", "{a}", ">", "*", "a b", "\r\n", "\0", "ü😀", "__proto__", "x".repeat(512)];
    const names = Array.from({ length: ITEMS_PER_REQUEST }, (_, index) => odd[index] ?? `name ${index}`);
    const items = names.map((each, index) => ({
      ...{ name: each, claim: index + 1, proposal: 1_000 + index, ticket: undefined },
      value: Uint8Array.from({ length: index }, (_, at) => (at * 7) & 0xff),
    }));
    const reply = await a.ask("acquire", { items });
    expect(reply).toEqual({
      kind: "acquired",
      items: names.map((_, index) => ({ kind: "granted", token: 1_000 + index })),
    });
    const read = await a.peer.ask(SERVER, { kind: "read", names });
    if (read.kind !== "read") throw new Error("it should be read");
    for (const [index, result] of read.items.entries()) {
      if (result.kind !== "vote") throw new Error(`nobody has ${names[index]}`);
      expect(result.vote).toMatchObject({ session: a.id, claim: index + 1, token: 1_000 + index });
      expect(Buffer.compare(result.vote.value, items[index]?.value ?? VALUE)).toBe(0);
    }
  });
}

export function describeTokens(get: Get): void {
  test("a lease server grants the fencing token that a client proposes, if it is high enough", async () => {
    const a = await get().member("a");
    expect(await a.take("x", { proposal: 1_795_220_000_123_456 })).toBe(1_795_220_000_123_456);
    expect(await a.read("x")).toMatchObject({ vote: { token: 1_795_220_000_123_456 } });
  });

  test("after a holder raises its lease's fencing token, the next holder gets a higher one", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    await a.take("x", { proposal: 200 });
    expect(await a.confirm("x", 900)).toBe("stored");
    expect(await a.read("x")).toMatchObject({ vote: { token: 900 } });
    expect(await a.confirm("x", 300)).toBe("stored");
    expect(await a.read("x")).toMatchObject({ vote: { token: 900 } });
    await a.release("x");
    expect(await b.take("x")).toBeGreaterThan(900);
  });

  test("only the holder of a lease can update its fencing token on the server", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    expect(await a.confirm("x", 900)).toBe("lost");
    await a.take("x");
    expect(await b.confirm("x", 900)).toBe("lost");
    expect(await a.confirm("x", 900, "confirm", 2)).toBe("lost");
    expect((await a.read("x")) as { vote?: object }).toMatchObject({ vote: { claim: 1 } });
  });

  test("replicating a lease with a lower fencing token does not lower a server's later tokens", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    await a.take("x", { proposal: 5_000 });
    await a.release("x");
    expect(await b.confirm("x", 300, "attach")).toBe("stored");
    expect(await b.read("x")).toMatchObject({ vote: { token: 300 } });
    await b.release("x");
    expect(await a.take("x", { claim: 2 })).toBeGreaterThan(5_000);
    await a.ask("close", {});
    expect(await b.confirm("x", 400, "attach", 2)).toBe("stored");
    await b.ask("close", {});
    expect(await (await get().member("c")).take("x")).toBeGreaterThan(5_001);
  });

  test("a lease server reports the highest fencing token it has ever stored", async () => {
    const a = await get().member("a");
    await a.take("x", { proposal: 70_000 });
    await a.release("x");
    expect(await get().status()).toEqual({ kind: "ready", maxToken: 70_000 });
    expect(await a.confirm("y", 80_000, "attach")).toBe("stored");
    expect(await a.renew()).toMatchObject({ kind: "kept", maxToken: 80_000 });
  });

  test("a lease server grants nothing once fencing tokens reach their maximum", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    expect(await a.take("x", { proposal: MAX_TOKEN - 1 })).toBe(MAX_TOKEN - 1);
    expect(await a.take("x")).toBe(MAX_TOKEN);
    await a.release("x");
    expect(await b.acquire("x")).toEqual({ kind: "exhausted" });
    expect(await b.read("x")).toEqual({ kind: "none" });
  });
}
