import {
  chmodSync,
  copyFileSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { embeddedBusWithLimits } from "../../../src/bus/embedded/bus.ts";
import { accountKey } from "../../../src/bus/embedded/key.ts";
import { programOf } from "../../programs/program.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { OsProcess } from "../../support/processes/os-process.ts";

const UID = process.geteuid?.() ?? 0;
const PRINT_KEY = programOf(new URL("./fixtures/print-key.ts", import.meta.url));

let folder: string;
let file: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "rollcall-key-"));
  file = join(folder, `rollcall-${UID}.key`);
  return () => rmSync(folder, { recursive: true });
});

async function joinBus(port: number, name: string, folders = [folder]): Promise<BusPeer> {
  const peer = await BusPeer.connect(embeddedBusWithLimits(port, {}, undefined, accountKey(folders)), name);
  onTestFinished(() => peer.connection.close());
  return peer;
}

test("processes that start at once make one key file, which only their account can read", async () => {
  const programs = Array.from({ length: 4 }, () => new OsProcess([PRINT_KEY, folder]));
  for (const program of programs) expect(await program.ended(), program.output).toBe(0);
  expect(new Set(programs.map(({ lines }) => lines[0]))).toEqual(new Set([accountKey([folder])()]));
  expect(readdirSync(folder)).toEqual([`rollcall-${UID}.key`]);
  expect(statSync(file).mode & 0o777).toBe(0o600);
});

test("nodes of one account find each other, whatever their HOME and TMPDIR", async () => {
  const program = programOf(new URL("./fixtures/embedded-process.ts", import.meta.url));
  const port = `${await freePort()}`;
  await using bare = new OsProcess([program, port, "a@1"], { env: {} });
  await using moved = new OsProcess([program, port, "b@1"], { env: { HOME: folder, TMPDIR: folder } });
  await eventually(() => bare.output.includes('"from":"b@1"'), { what: () => bare.output + moved.output });
});

test("a key file with a byte order mark and CRLF reads like a clean one", () => {
  writeFileSync(file, "\ufeffa key of my own\r\n", { mode: 0o600 });
  expect(accountKey([folder])()).toBe("a key of my own");
});

test.each([
  ["that others can read", () => chmodSync(file, 0o640)],
  ["that is empty", () => writeFileSync(file, "\n")],
  [
    "that is a link",
    () => {
      renameSync(file, `${file}.real`);
      symlinkSync(`${file}.real`, file);
    },
  ],
  [
    "of another account",
    () => {
      copyFileSync(file, join(folder, `rollcall-${UID + 1}.key`));
      const spy = vi.spyOn(process, "geteuid").mockReturnValue(UID + 1);
      onTestFinished(() => spy.mockRestore());
    },
  ],
])("a key file %s fails the start, but a running node keeps its key", async (_, spoil) => {
  const running = accountKey([folder]);
  const key = running();
  spoil();
  await expect(joinBus(await freePort(), "a@1")).rejects.toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringMatching(/rollcall-\d+\.key .*Delete the file.*ROLLCALL_BUS_KEY/),
  });
  expect(running()).toBe(key);
});

test("a node joins running nodes after their key file was deleted", async () => {
  const port = await freePort();
  await joinBus(port, "a@1");
  rmSync(file);
  expect((await joinBus(port, "b@1")).connection.connected).toBe(true);
});

test("a folder that cannot be written gives way to the next", () => {
  expect(accountKey([join(folder, "missing"), folder])()).toBe(accountKey([folder])());
});

test("without a place for the file, only the nodes of one process share a key", async () => {
  const port = await freePort();
  const nowhere = join(folder, "missing");
  await joinBus(port, "a@1", [nowhere]);
  await joinBus(port, "b@1", [nowhere]);
  await using other = new OsProcess([PRINT_KEY, nowhere]);
  expect(await other.ended()).toBe(0);
  expect(other.lines[0]).not.toBe(accountKey([nowhere])());
});
