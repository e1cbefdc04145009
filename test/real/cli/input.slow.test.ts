import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { SingleNodeCluster } from "../../support/cli/cluster.ts";
import { Cli } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";

const MAIN = fileURLToPath(new URL("../../../dist/cli/main.js", import.meta.url));
let shop: SingleNodeCluster;

beforeAll(async () => {
  shop = await SingleNodeCluster.open();
  await shop.node.names.register(
    "echo",
    shop.node.spawn((message) => message),
  );
});

afterAll(async () => {
  await shop[Symbol.asyncDispose]();
});

test("the command line reads a message from a pipe", async () => {
  await using cli = new Cli(["call", "echo"], shop.variables);
  cli.child.stdin?.write("hel");
  cli.child.stdin?.end("lo\n");
  expect([await cli.ended(), cli.stdout, cli.stderr]).toEqual([0, "hello\n", ""]);
});

/** Runs `call` with this standard input, and returns the result. */
async function piped(input: string | Buffer) {
  const { code, stderr, stdout } = await rollcallInProcess(["call", "echo", "--json"], shop.variables, input);
  return { code, said: stdout + stderr };
}

test.each<[string, string | Buffer, string]>([
  ["JSON", '{"name":\n"café"}\n', '{\n  "name": "café"\n}\n'],
  ["text with a trailing newline", "hello\r\n", '"hello"\n'],
])("the CLI reads a message in a supported format from standard input: %s", async (_what, input, said) => {
  expect(await piped(input)).toEqual({ code: 0, said });
});

test.each<[string, string | Buffer, RegExp]>([
  ["that is empty", "", /Standard input is empty/],
  ["that is not UTF-8", Buffer.from('"café"', "latin1"), /must be UTF-8/],
  ["in UTF-16", Buffer.from('\ufeff["é"]\r\n', "utf16le"), /must be UTF-8/],
  ["in UTF-16 without a byte order mark", Buffer.from("[1]", "utf16le"), /must be UTF-8/],
  [
    "with a JSON number that would lose digits",
    '{"id":1234567890123456789}',
    /message\.id is a number that loses digits/,
  ],
])("the CLI rejects an invalid message on standard input: one %s", async (_what, input, why) => {
  expect(await piped(input)).toEqual({ code: 2, said: expect.stringMatching(why) });
});

test.each([
  [["publish", "room", "[12345678901234567890]"], /^rollcall: message\[0\] is a number that loses digits/],
  [
    ["join", "room", "--meta", '{"id":12345678901234567890}'],
    /^rollcall: --meta\.id is a number that loses digits/,
  ],
])("the command line rejects a JSON number that would lose digits: %j", async (words, why) => {
  expect(await rollcallInProcess(words, shop.variables)).toEqual({
    code: 2,
    stdout: "",
    stderr: expect.stringMatching(why),
  });
});

test("the command line sends malformed JSON as text, with a warning", async () => {
  const { code, stderr, stdout } = await rollcallInProcess(["call", "echo", "{add:5}"], shop.variables);
  expect([code, stdout]).toEqual([0, "{add:5}\n"]);
  expect(stderr).toMatch(/^rollcall: The message is not valid JSON and is sent as text: .*JSON.*\n$/);
  expect(await rollcallInProcess(["call", "echo", "[a] b"], shop.variables)).toMatchObject({
    code: 0,
    stderr: "",
  });
});

test("the command line rejects an argument that is not UTF-8", async () => {
  // Uses a shell, because Node.js always encodes arguments as UTF-8.
  const shell = spawn("sh", ["-c", `exec "$0" "$1" whereis "$(printf 'caf\\351')"`, process.execPath, MAIN], {
    stdio: "pipe",
  });
  let said = "";
  shell.stderr.setEncoding("utf8").on("data", (text: string) => {
    said += text;
  });
  const [code] = await once(shell, "close");
  expect([code, said]).toEqual([2, expect.stringMatching(/^rollcall: Argument 2 is not valid UTF-8/)]);
});
