import { expect, test } from "vitest";
import { InvalidArgumentError } from "../../../../src/kernel/errors/errors.ts";
import { Shells } from "../../../support/clusters/shells.ts";

test("names.whereis() throws if the name is empty, too long or not a string", async () => {
  const shells = new Shells("no names");
  const node = await shells.start("a");
  await shells.until(node.names.register("x", node.spawn()));
  for (const name of [undefined, null, 1, ["x"], {}, Symbol("x"), "", "x".repeat(513)])
    expect(() => node.names.whereis(name as string), String(name)).toThrow(InvalidArgumentError);
});
