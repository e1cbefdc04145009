import { execFile } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { environmentOf } from "../../support/cli/command.ts";
import { freePort } from "../../support/network/free-port.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";

const run = promisify(execFile);
let archive: PackedArchive;

beforeAll(async () => {
  archive = await PackedArchive.create();
  return () => archive.remove();
});

/** Stands in for an old release, since tests use no registry. */
async function writePackage(parent: string, name: string, code = "", fields: object = {}): Promise<void> {
  await mkdir(join(parent, name), { recursive: true });
  await writeFile(join(parent, name, "package.json"), JSON.stringify({ name, version: "1.0.0", ...fields }));
  await writeFile(join(parent, name, "index.js"), code);
}

test("a project with old versions of all optional peers can install Rollcall", async () => {
  const cwd = await archive.newFolder();
  const { peerDependencies, peerDependenciesMeta } = manifest;
  const peers = Object.keys(peerDependencies);
  for (const name of peers) await writePackage(cwd, name);
  await writePackage(cwd, "rollcall", "", { peerDependencies, peerDependenciesMeta });
  const dependencies = Object.fromEntries([...peers, "rollcall"].map((name) => [name, `file:./${name}`]));
  await writeFile(join(cwd, "package.json"), JSON.stringify({ dependencies }));
  const words = "install --install-links --offline --no-audit --json --loglevel warn --cache cache".split(
    " ",
  );
  expect(JSON.parse((await run("npm", words, { cwd })).stdout)).toMatchObject({ added: peers.length + 1 });
});

const USES_REDIS = `const { embeddedBus, startNode } = await import("rollcall"), { redisLeases } = await import("rollcall/redis");
const bus = embeddedBus({ port: ${await freePort()} });
await startNode({ cluster: "old", bus, leases: redisLeases("redis://127.0.0.1:${await freePort()}") });`;

test.each([
  ["socket.io-adapter", "module.exports = class {};", 'await import("rollcall/socket.io");', "socket.io 4.6"],
  ["ioredis", "module.exports = class {};", USES_REDIS, "ioredis 5.4"],
  ["ioredis", "exports.Redis = class {};", USES_REDIS, "ioredis 5.4"],
])("using an old %s (%s) says what to install", async (name, code, use, wanted) => {
  const cwd = await archive.install(Object.keys(manifest.dependencies));
  await writePackage(join(cwd, "node_modules"), name, code);
  const source = `try { ${use} } catch (error) { console.log(error.code, error.message); }`;
  const { stdout } = await run(process.execPath, ["--input-type=module", "-e", source], {
    cwd,
    timeout: 60_000,
  });
  expect(stdout).toMatch(new RegExp(`^NOT_SUPPORTED .* Install ${wanted}`));
});

test("without pg, ROLLCALL_LEASES=postgres says what to install", async () => {
  const { dependencies, optionalDependencies } = manifest;
  const cwd = await archive.install(Object.keys({ ...dependencies, ...optionalDependencies }));
  const env = environmentOf({
    ROLLCALL_BUS_PORT: `${await freePort()}`,
    ROLLCALL_LEASES: "postgres",
    DATABASE_URL: `postgres://127.0.0.1:${await freePort()}/shop`,
  });
  const program = 'import("rollcall").then((it) => it.startNode(it.optionsFromEnvironment()))';
  const command = join(cwd, "node_modules/rollcall/dist/cli/main.js");
  for (const words of [
    ["-e", program],
    [command, "whereis", "job", "--strict"],
    [command, "doctor"],
  ]) {
    const ended = await run(process.execPath, words, { cwd, env, timeout: 60_000 }).catch((error) => error);
    expect(ended.code, words.join(" ")).toBeGreaterThan(0);
    expect(ended.stdout + ended.stderr).toContain("Run npm install pg.");
  }
});
