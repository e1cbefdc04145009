import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, get, type IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { addAbortSignal, PassThrough } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";

const PROGRAM = new URL("./answering-node.ts", import.meta.url);
/** An answer has ten words a second. */
const WORDS = process.env["ANSWER_WORDS"] ?? "30";

async function startAlone() {
  const warn = vi.fn();
  const logger = { debug() {}, info() {}, warn, error: warn };
  const node = await startNode({
    cluster: "test",
    name: "a",
    bus: embeddedBus({ port: await freePort() }),
    logger,
  });
  onTestFinished(() => node.stop());
  return { node, warn };
}

test("a single server that gets SIGTERM finishes its answers, and has them after a restart", async () => {
  const folder = await mkdtemp(join(tmpdir(), "rollcall-answers-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const port = String(await freePort());
  const all = Array(10).fill(WORDS).join(" ");
  await using server = new OsProcess([programOf(PROGRAM), "answer", port, folder, WORDS]);
  await server.says("has read for 1 s");
  server.signal("SIGTERM");
  expect([await server.ended(), server.lines], server.output).toEqual([
    0,
    expect.arrayContaining([`read: ${all}`]),
  ]);
  await using restarted = new OsProcess([programOf(PROGRAM), "list", port, folder]);
  await restarted.ended();
  expect(restarted.lines).toContain(`saved: ${all}`);
});

test.each<[string, (url: string, signal: AbortSignal) => Promise<unknown>]>([
  [
    "http.get",
    (url, signal) => new Promise<IncomingMessage>((ok, fail) => get(url, { signal }, ok).on("error", fail)),
  ],
  ["fetch", async (url, signal) => (await fetch(url, { signal })).body],
  [
    "a Node.js stream",
    async (_url, signal) => {
      const stream = addAbortSignal(signal, new PassThrough());
      stream.write("first");
      return stream;
    },
  ],
])("an abandoned source that uses %s with its signal logs nothing", async (_what, open) => {
  const port = await freePort();
  const server = createServer((_request, response) => response.write("first")).listen(port, "127.0.0.1");
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server, "listening");
  const { node, warn } = await startAlone();
  const body = (signal: AbortSignal) =>
    open(`http://127.0.0.1:${port}`, signal) as Promise<AsyncIterable<unknown>>;
  let hasEnded = false;
  const direct = node.streams.spawn(({ signal }) => body(signal));
  const wrapped = node.streams.spawn(async function* ({ signal }) {
    try {
      yield* await body(signal);
    } finally {
      hasEnded = true;
    }
  });
  for (const stream of [direct, wrapped]) for await (const _chunk of node.streams.read(stream)) break;
  await eventually(() => hasEnded);
  await node.drain();
  expect(warn.mock.calls).toEqual([]);
});

test("a Blob's stream of 6 MB arrives whole", async () => {
  const { node } = await startAlone();
  const bytes = Buffer.alloc(6_000_000, "0123456");
  const chunks: Uint8Array[] = [];
  for await (const chunk of node.streams.read(node.streams.spawn(new Blob([bytes]).stream())))
    chunks.push(chunk);
  expect(Buffer.concat(chunks).equals(bytes)).toBe(true);
});
