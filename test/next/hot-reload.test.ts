import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { cp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { codeOf } from "../support/docs/doc-reader.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/network/free-port.ts";
import { PackedArchive } from "../support/package/packed-archive.ts";
import { OsProcess } from "../support/processes/os-process.ts";

let folder: string;

beforeAll(async () => {
  const archive = await PackedArchive.create();
  folder = await archive.newFolder();
  const { files } = codeOf(await readFile("docs/guides/frameworks.md", "utf8"));
  const recipe = files.find((file) => file.startsWith("// cluster.mjs")) ?? expect.unreachable("cluster.mjs");
  await writeFile(join(folder, "cluster.mjs"), recipe);
  await writeFile(join(folder, "package.json"), "{}");
  const packages = [archive.file, `next@${process.env["NEXT_VERSION"]}`, "react", "react-dom"];
  await promisify(execFile)("npm", ["install", "--no-audit", "--no-fund", ...packages], { cwd: folder });
  return () => archive.remove();
});

beforeEach(async () => {
  await cp("test/next/site", folder, { recursive: true });
  await cp("test/real/hot-reload/shop.mjs", join(folder, "shop.mjs"));
  await rm(join(folder, "states"), { recursive: true, force: true });
});

async function next(args: string[], variables = {}): Promise<OsProcess> {
  const env = {
    PATH: process.env["PATH"],
    NEXT_TELEMETRY_DISABLED: "1",
    NODE_OPTIONS: `--require ${join(folder, "offline.cjs")}`,
    ROLLCALL_BUS_PORT: `${await freePort()}`,
    ...variables,
  };
  return new OsProcess(["node_modules/next/dist/bin/next", ...args], { cwd: folder, env }, [
    process.execPath,
  ]);
}

/** Resolves once the singleton runs, without any request. */
async function serve(command: "dev" | "start", variables = {}) {
  const port = await freePort();
  const program = await next([command, "--hostname", "127.0.0.1", "--port", `${port}`], variables);
  // SIGKILL would leave the server process of `next dev` running.
  const stop = async () => {
    if (!program.hasEnded) program.signal("SIGTERM");
    await program.ended();
  };
  onTestFinished(stop);
  await program.says("job started");
  const shop = async () => (await (await fetch(`http://127.0.0.1:${port}/shop`)).json()) as string[];
  return { program, shop, stop };
}

async function build(): Promise<void> {
  await using program = await next(["build"]);
  expect(await program.ended(), program.output).toBe(0);
}

async function edit(file: string, from: string, to: string): Promise<void> {
  const path = join(folder, file);
  await writeFile(path, (await readFile(path, "utf8")).replaceAll(from, to));
}

test("next dev runs the edited object and service in every call, and keeps the state", async () => {
  const { program, shop } = await serve("dev");
  expect(await shop()).toEqual(["first 1", "first"]);
  await edit("shop.mjs", "first", "second");
  let calls = 1;
  await eventually(async () => {
    calls += 1;
    return (await shop())[1] === "second";
  });
  for (let more = 1; more <= 30; more += 1)
    expect(await shop()).toEqual([`second ${calls + more}`, "second"]);
  expect(program.output).not.toContain("two different definitions");
});

test("next start finishes a drain only with NEXT_MANUAL_SIG_HANDLE", async () => {
  await build();
  expect(existsSync(join(folder, "states")), "the build changes no object").toBe(false);
  for (const [index, variables] of [{ NEXT_MANUAL_SIG_HANDLE: "true" }, {}].entries()) {
    const { program, shop, stop } = await serve("start", variables);
    expect(await shop()).toEqual([`first ${index + 1}`, "first"]);
    await stop();
    expect(program.output.includes("job stopped"), program.output).toBe(index === 0);
  }
});

test("next build changes objects from a page without force-dynamic", async () => {
  await edit("app/page.js", "force-dynamic", "auto");
  await build();
  const { shop } = await serve("start");
  expect((await shop())[0]).toMatch(/^first [2-9]/);
});
