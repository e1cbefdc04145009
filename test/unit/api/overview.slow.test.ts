import { expect, test } from "vitest";
import { objectTypesOf } from "../../../src/api/overview.ts";
import { Shells } from "../../support/clusters/shells.ts";
import { Counter } from "./overview-fixture.ts";

test("the cluster overview lists object types that were called but that no node hosts", async () => {
  const shells = new Shells("overview of missed types");
  const [a, b, visitor] = await shells.startAll("a", "b", "visitor");
  const miss = async (type: string) => {
    const call = b.call({ object: type, key: "x" }, { call: "add", args: [1] }, { timeoutMs: 100 });
    await expect(shells.until(call)).rejects.toThrow("No node runs objects of type");
  };
  for (const type of ["counter", "countr"]) await miss(type);
  await shells.run(2_000);
  const types = async () =>
    (await shells.until(objectTypesOf(visitor))).map(({ hosts, missedBy, type }) => [
      type,
      hosts.length,
      missedBy,
    ]);
  expect(await types()).toEqual([
    ["counter", 0, [b.id]],
    ["countr", 0, [b.id]],
  ]);
  a.host(Counter);
  await shells.run(1_000);
  expect(await types()).toEqual([
    ["counter", 1, []],
    ["countr", 0, [b.id]],
  ]);
  // The list stays bounded, however many unknown types are called.
  for (let number = 0; number < 30; number += 1) await miss(`made up ${number}`);
  await shells.run(2_000);
  expect(await types()).toHaveLength(17);
  await shells.run(400_000);
  expect(await types()).toEqual([["counter", 1, []]]);
  expect(b.groups.list()).toEqual(["objects:counter"]);
});
