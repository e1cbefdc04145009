import { expect, test } from "vitest";
import { checkNodeName, makeName } from "../../../src/kernel/ids.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";

test.each([
  ["contains a space", "my laptop", "my-laptop"],
  ["starts with an underscore", "_build.example", "build.example"],
  ["starts with an accented letter", "école", "cole"],
  ["has no Latin letters or digits", "сервер", "node"],
  ["is empty", "", "node"],
  ["is very long", "a".repeat(200), "a".repeat(100)],
])("a valid default node name is derived from an unusual host name: one that %s", (_what, host, prefix) => {
  const name = makeName(host, new SeededRandom("default name"));
  expect(checkNodeName(name).replace(/-[0-9a-z]{6}$/, "")).toBe(prefix);
});
