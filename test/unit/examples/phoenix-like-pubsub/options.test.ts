import { expect, test } from "vitest";
import {
  commandFor,
  readOptions,
  USAGE,
  UsageError,
} from "../../../../examples/phoenix-like-pubsub/options.ts";

const DEFAULTS = { port: 4300, host: "127.0.0.1", busPort: 4229, cluster: "talk", only: undefined };

test("the pub-sub example defaults to three local ports starting at 4300", () => {
  expect(readOptions([], 3)).toEqual(DEFAULTS);
  const all = ["--port", "0", "--host", "0.0.0.0", "--bus-port", "5000", "--cluster", "ann's"];
  expect(readOptions(all, 3)).toEqual({
    ...{ port: 0, host: "0.0.0.0", busPort: 5000, cluster: "ann's", only: undefined },
  });
  expect(readOptions(["--only", "3"], 3)).toEqual({ ...DEFAULTS, only: 3 });
  expect(readOptions(["--help", "--port", "nonsense"], 3)).toBeUndefined();
});

test.each<[string, string[], string]>([
  ["a --port too high for three nodes", ["--port", "65534"], "65533"],
  ["a negative --port", ["--port", "-1"], "--port"],
  ["a non-numeric --port", ["--port", "80a"], "80a"],
  ["an empty --port", ["--port", ""], "--port"],
  ["a --bus-port of 0", ["--bus-port", "0"], "from 1 to 65535"],
  ["an empty --host", ["--host", ""], "--host must be"],
  ["an empty --cluster", ["--cluster", ""], "--cluster must be"],
  ["a --cluster name over 512 bytes", ["--cluster", "ü".repeat(257)], "1 to 512 bytes"],
  ["--only with a node number above 3", ["--only", "4"], "from 1 to 3"],
  ["--only with a name instead of a number", ["--only", "talk-2"], "from 1 to 3"],
  [
    "--only combined with a random port",
    ["--only", "2", "--port", "0"],
    "--only needs the port of the first node",
  ],
  ["an unknown option", ["--hots", "x"], "--hots"],
  ["a positional argument", ["x"], "x"],
])("the pub-sub example rejects %s, and prints its usage", (_label, argv, said) => {
  const read = () => readOptions(argv, 3);
  expect(read).toThrow(UsageError);
  expect(read).toThrow(said);
  expect(read).toThrow(USAGE);
});

test("the pub-sub example prints a shell-quoted command to restart it, unless its port is random", () => {
  expect(commandFor(DEFAULTS, 2)).toBe("npm run example:pubsub -- --only 2");
  expect(commandFor({ ...DEFAULTS, port: 0 }, 2)).toBeUndefined();
  const all = { port: 5000, host: "0.0.0.0", busPort: 5100, cluster: "ann's", only: undefined };
  expect(commandFor(all, 1)).toBe(
    "npm run example:pubsub -- --only 1 --port 5000 --host 0.0.0.0 --bus-port 5100 --cluster 'ann'\\''s'",
  );
});
