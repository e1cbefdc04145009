import { expect, test } from "vitest";
import { InvalidArgumentError } from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

test("multicall takes names and strict names, and resolves at its timeout", () =>
  onThreeNodes(async ([a, b], sim) => {
    await b.names.register(
      "x",
      b.spawn(() => "name"),
    );
    await b.strictNames.register(
      "x",
      b.spawn(() => "strict name"),
    );
    await b.settled();
    const slow = b.spawn(() => sim.sleep(1_000)).pid;
    const { replies, failures } = await a.multicall([{ name: "x" }, { strictName: "x" }, slow], 0, {
      timeoutMs: 300,
    });
    expect(replies.map(({ value }) => value).sort()).toEqual(["name", "strict name"]);
    expect(failures).toMatchObject([{ to: slow, error: { code: "TIMEOUT" } }]);
  }));

test("an array arrives without its named properties", () =>
  onThreeNodes(async ([a, b]) => {
    const { pid } = a.spawn((array) => Object.keys(array as object));
    for (const sender of [a, b])
      for (const item of [1, new Map()])
        expect(await sender.call(pid, Object.assign([item], { total: 1 }))).toEqual(["0"]);
  }));

test("an invalid value throws despite onRefused", () =>
  onThreeNodes(
    async ([a]) => {
      expect(() => a.send(a.spawn(), () => 1)).toThrow(InvalidArgumentError);
    },
    { onRefused() {} },
  ));

test("a synchronous loop overflows a fast local member's mailbox", () =>
  onThreeNodes(async ([a], sim) => {
    const got: string[] = [];
    a.groups.join(
      "room",
      a.spawn((n, { missed }) => got.push(`${n} missed ${missed}`), { mailbox: 2 }),
    );
    for (const n of [1, 2, 3, 4, 5]) a.groups.publish("room", n);
    await sim.sleep(10);
    a.groups.publish("room", 6);
    await sim.sleep(10);
    expect(got).toEqual(["1 missed 0", "2 missed 0", "6 missed 3"]);
  }));

test("a member that joined twice gets its own message once, and no earlier one", () =>
  onThreeNodes(async ([a], sim) => {
    const got: unknown[] = [];
    const member = a.spawn((message, { from }) => got.push([message, from]));
    a.groups.publish("room", "earlier");
    a.groups.join("room", member);
    a.groups.join("room", member);
    a.groups.publish("room", "own", { from: member });
    await sim.sleep(10);
    expect(got).toEqual([["own", member.pid]]);
  }));

test("a new member takes over its share of the hash keys, and no others move", () =>
  onThreeNodes(async ([a]) => {
    const picks = () =>
      Array.from({ length: 400 }, (_, key) => a.groups.pick("workers", { hash: `${key}` })?.pid);
    a.groups.join("workers", [a.spawn(), a.spawn(), a.spawn()]);
    const before = picks();
    const added = a.spawn();
    a.groups.join("workers", added);
    const moved = picks().filter((pid, key) => pid !== before[key]);
    expect(new Set(moved)).toEqual(new Set([added.pid]));
    expect(Math.abs(moved.length - 100)).toBeLessThan(40);
  }));
