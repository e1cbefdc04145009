// Needs: curl, jq

import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../src/addons/http/limits.ts";
import { defaultsIn } from "../../../support/docs/documented-defaults.ts";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient, printedLink } from "../../../support/http/http-client.ts";
import { ServiceProcess } from "../../../support/http/service-process.ts";
import { freePort } from "../../../support/network/free-port.ts";

const PAGE = readFileSync("docs/http.md", "utf8");
const run = promisify(execFile);

test("the curl examples in docs/http.md work as printed", async () => {
  const found = /```sh\n([\s\S]*?)```/.exec(PAGE)?.[1] ?? "";
  const env = { ROLLCALL_BUS_PORT: String(await freePort()), ROLLCALL_CLUSTER: "readme-http" };
  await using first = await ServiceProcess.start({ env: { ...env, ROLLCALL_NODE: "first" } });
  const { token: ROLLCALL_TOKEN } = printedLink(first.output);
  await using second = await ServiceProcess.start({
    env: { ...env, ROLLCALL_NODE: "second", ROLLCALL_TOKEN },
  });
  const script = found
    .replace("http://127.0.0.1:4780", first.url)
    .replace("http://127.0.0.1:4781", second.url);
  const { stdout } = await run("bash", ["-euc", script], { env: { ...process.env, ROLLCALL_TOKEN } });
  // The name is registered on the first server and found on the second.
  expect(stdout.match(/"name":"printer","pid":"first@/g)).toHaveLength(2);
  expect(stdout).toContain('{"members":1}');
  expect(stdout).toMatch(/event: message\ndata: .*"message":"hello"/);
  await first.kill();
  const there = new HttpClient(second.url, { authorization: `Bearer ${ROLLCALL_TOKEN}` });
  await eventually(async () => (await there.get("/v1/names/printer")).body["code"] === "NO_SUCH_NAME");
});

test.each([
  ["a token of its own", {}, []],
  ["ROLLCALL_TOKEN", { ROLLCALL_TOKEN: "a-given-token-of-the-test" }, []],
  ["--no-tokens", {}, ["--no-tokens"]],
])("the curl commands that `rollcall serve` prints work with %s", async (_, variables, flags) => {
  const env = { ROLLCALL_BUS_PORT: String(await freePort()), ...variables };
  await using server = await ServiceProcess.start({ env, flags });
  expect(server.output).not.toContain("a-given-token");
  const [open = "", watch = ""] = server.lines.filter((line) => line.includes("curl "));
  // Other accounts can read a program's arguments.
  for (const line of [open, watch]) expect(line).not.toMatch(/curl .*Bearer/);
  const shell = (line: string) => run("sh", ["-c", line], { env: { ...process.env, ...variables } });
  expect((await shell(open)).stdout).toContain('"session":');
  // The watch ends when the server stops.
  const watching = shell(watch);
  await once(watching.child.stdout ?? expect.unreachable(), "data");
  server.signal("SIGINT");
  expect((await watching).stdout).toContain("event: ");
});

test("the example server in the HTTP API's documentation starts, and exits on SIGINT", async () => {
  const programs = new Programs("http");
  try {
    const code = /```js\n([\s\S]*?)```/.exec(PAGE)?.[1] ?? "";
    expect(code).toContain("port: 4782");
    const own = code.replace("port: 4782", "port: 0").replace("default", programs.folder);
    const program = programs.run("own", own);
    await program.says("open http://127.0.0.1:");
    program.signal("SIGINT");
    expect(await program.ended()).toBe(0);
  } finally {
    programs.end();
  }
});

test("the HTTP API's documentation lists the default of every limit", () => {
  const [, section = ""] = /\n## Limits\n([\s\S]*?)\n## /.exec(PAGE) ?? [];
  const rows = [...section.matchAll(/`(\w+)` \(([^)]+)\)/g)].map(
    ([, name, value]) => `| \`${name}\` | ${value} |`,
  );
  expect(defaultsIn(rows.join("\n"))).toEqual(DEFAULT_LIMITS);
});
