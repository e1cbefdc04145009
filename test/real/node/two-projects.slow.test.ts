import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { freePort } from "../../support/network/free-port.ts";
import { OsProcess } from "../../support/processes/os-process.ts";

const LIBRARY = new URL("../../../dist/index.js", import.meta.url);

test("on the embedded bus, another package needs a cluster name to join", async () => {
  const folder = mkdtempSync(join(tmpdir(), "rollcall-blog-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "package.json"), '{ "name": "blog" }');
  writeFileSync(
    join(folder, "app.mjs"),
    `import { optionsFromEnvironment, startNode } from "${LIBRARY}";
    await startNode({ ...optionsFromEnvironment(), name: "blog-1" });
    console.log("up");`,
  );
  const variables = { ROLLCALL_BUS_PORT: String(await freePort()) };
  await using blog = new OsProcess([join(folder, "app.mjs")], { env: { ...process.env, ...variables } });
  await blog.says("up");
  await expect(startNode(optionsFromEnvironment(variables))).rejects.toThrow(
    /"rollcall".*"blog".*ROLLCALL_CLUSTER/,
  );
  expect((await rollcallInProcess(["nodes"], variables)).stdout).toContain("blog-1");
  await using named = await startNode(optionsFromEnvironment({ ...variables, ROLLCALL_CLUSTER: "default" }));
  expect(named.nodes().map(({ name }) => name)).toContain("blog-1");
});
