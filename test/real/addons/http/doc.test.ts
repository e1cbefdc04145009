// Needs: curl, jq

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../src/addons/http/limits.ts";
import { defaultsIn } from "../../../support/docs/documented-defaults.ts";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient } from "../../../support/http/http-client.ts";
import { ServiceProcess } from "../../../support/http/service-process.ts";
import { freePort } from "../../../support/network/free-port.ts";

const PAGE = readFileSync("docs/http.md", "utf8");
const run = promisify(execFile);

test("the curl examples in docs/http.md work as printed", async () => {
  const found = /```sh\n([\s\S]*?)```/.exec(PAGE)?.[1] ?? "";
  const env = { ROLLCALL_BUS_PORT: String(await freePort()), ROLLCALL_CLUSTER: "readme-http" };
  await using first = await ServiceProcess.start({ env: { ...env, ROLLCALL_NODE: "first" } });
  await using second = await ServiceProcess.start({ env: { ...env, ROLLCALL_NODE: "second" } });
  const script = found
    .replace("http://127.0.0.1:4780", first.url)
    .replace("http://127.0.0.1:4781", second.url);
  const { stdout } = await run("bash", ["-euc", script]);
  // The name is registered on the first server and found on the second.
  expect(stdout.match(/"name":"printer","pid":"first@/g)).toHaveLength(2);
  expect(stdout).toContain('{"members":1}');
  expect(stdout).toMatch(/event: message\ndata: .*"message":"hello"/);
  await first.kill();
  const there = new HttpClient(second.url);
  await eventually(async () => (await there.get("/v1/names/printer")).body["code"] === "NO_SUCH_NAME");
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
