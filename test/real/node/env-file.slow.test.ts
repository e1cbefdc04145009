import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { busFromEnvironment, optionsFromEnvironment, startNode } from "../../../src/index.ts";

const BOM = "\uFEFF";

/** Returns the environment of a program that has read this text with `node --env-file`. */
async function environmentOf(text: string | Buffer, env = {}): Promise<Record<string, string>> {
  const folder = await mkdtemp(join(tmpdir(), "rollcall-env-file-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  await writeFile(join(folder, ".env"), text);
  const args = ["--env-file=.env", "-p", "JSON.stringify(process.env)"];
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd: folder, env })).stdout);
}

test.each([
  ["a byte order mark", BOM],
  ["a mark and an empty line", `${BOM}\r\n`],
  ["a mark and comments", `${BOM}# The shop\r\n\r\n# Its cluster\r\n`],
  ["a mark and export", `${BOM}export `],
  ["a line of blanks", "PORT=80\n  \n"],
])("a variable of an env file counts after %s", async (_, start) => {
  const environment = await environmentOf(`${start}ROLLCALL_CLUSTER=shop\r\n`);
  expect(optionsFromEnvironment(environment).cluster).toBe("shop");
});

test("a marked variable does not count as a comment, or against the environment", async () => {
  const commented = await environmentOf(`${BOM}# ROLLCALL_CLUSTER=old\n`);
  expect(optionsFromEnvironment(commented).cluster).toBe("default");
  const overridden = await environmentOf(`${BOM}ROLLCALL_CLUSTER=shop\n`, { ROLLCALL_CLUSTER: "staging" });
  expect(optionsFromEnvironment(overridden).cluster).toBe("staging");
});

test.each(["little", "big"])("an env file in %s-endian UTF-16 is refused", async (order) => {
  const bytes = Buffer.from(`${BOM}ROLLCALL_CLUSTER=shop\r\n`, "utf16le");
  const environment = await environmentOf(order === "big" ? bytes.swap16() : bytes);
  const refusal = /UTF-16.* Save it as UTF-8/;
  expect(() => optionsFromEnvironment(environment)).toThrow(refusal);
  expect(() => readEnvironment(environment)).toThrow(refusal);
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const [name, value] of Object.entries(environment)) vi.stubEnv(name, value);
  const signal = AbortSignal.abort(new Error("accepted"));
  await expect(startNode({ cluster: "shop", signal })).rejects.toThrow(refusal);
});

test("busFromEnvironment ignores a marked secret, like any other", async () => {
  expect(busFromEnvironment(await environmentOf(`${BOM}ROLLCALL_SECRET=short\n`)).kind).toBe("embedded");
});

test.each([
  ["NODE_ENV", "production"],
  ["NATS_URL", "nats://127.0.0.1:4222"],
  ["ROLLCALL_SECRET", "long secret"],
])("startNode does not overlook a marked %s", async (name, value) => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv(name, undefined).stubEnv(`${BOM}${name}`, value);
  const signal = AbortSignal.abort(new Error("accepted"));
  await expect(startNode({ cluster: "shop", signal })).rejects.toThrow(new RegExp(`^${name} is`));
});
