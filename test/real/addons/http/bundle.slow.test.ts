import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "vite";
import { afterAll, beforeAll, expect, test } from "vitest";
import { freePort } from "../../../support/network/free-port.ts";

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));

/** Prints the parts of the service that could depend on files, and the status of a request with an invalid escape. */
const PROGRAM = `
import { embeddedBus, startNode } from ${JSON.stringify(`${ROOT}dist/index.js`)};
import { startService } from ${JSON.stringify(`${ROOT}dist/http.js`)};

async function main() {
  const node = await startNode({ cluster: "bundled", bus: embeddedBus({ port: Number(process.argv[2]) }) });
  const { url, close } = await startService(node, { port: 0, tokens: false }).then((service) => ({ url: service.url, close: () => service.close() }));
  const page = await (await fetch(url)).text();
  const script = await (await fetch(url + "/main.js")).text();
  const { info } = await (await fetch(url + "/openapi.json")).json();
  const { status } = await fetch(url + "/v1/names/caf%E9");
  await close();
  await node.stop();
  console.log(JSON.stringify({ page, script, version: info.version, status }));
}
void main();
`;

let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "rollcall-bundle-"));
  await writeFile(join(folder, "program.js"), PROGRAM);
  // The manifest of the enclosing program, whose version the service must not report.
  await writeFile(join(folder, "package.json"), JSON.stringify({ name: "around", version: "99.0.0" }));
});

afterAll(async () => {
  if (folder !== undefined) await rm(folder, { recursive: true });
});

test.each([
  { format: "es", file: "bundled.mjs" },
  { format: "cjs", file: "bundled.cjs" },
] as const)(
  "the HTTP service and its live page work when bundled into a single file ($format)",
  async ({ file, format }) => {
    await build({
      configFile: false,
      logLevel: "error",
      root: folder,
      ssr: { noExternal: true },
      build: {
        ssr: join(folder, "program.js"),
        outDir: join(folder, format, "dist"),
        rolldownOptions: { output: { format, entryFileNames: file, codeSplitting: false } },
      },
    });
    const { stdout } = await run(process.execPath, [
      join(folder, format, "dist", file),
      String(await freePort()),
    ]);
    const { version } = JSON.parse(await readFile(`${ROOT}package.json`, "utf8"));
    expect(JSON.parse(stdout)).toEqual({
      page: await readFile(`${ROOT}src/addons/http/page/index.html`, "utf8"),
      script: await readFile(`${ROOT}src/addons/http/page/main.js`, "utf8"),
      version,
      status: 400,
    });
  },
);
