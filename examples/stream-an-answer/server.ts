import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { defineObject, fileObjects, optionsFromEnvironment, StreamFailedError, startNode } from "rollcall";
import { tokens } from "./model.js";

const Answer = defineObject("answer", {
  state: () => ({ text: "" }),
  calls: {
    save(self, text: string) {
      self.state.text = text;
    },
  },
  reads: { text: (state) => state.text },
});

const node = await startNode(optionsFromEnvironment());
node.host(Answer, { store: fileObjects("./answers") });
const page = readFileSync("page.html");

async function ask(question: string) {
  const id = randomUUID();
  const answer = node.streams.spawn(
    async function* ({ signal }) {
      let text = "";
      for await (const token of tokens(question, signal)) {
        text += token;
        yield token;
      }
      signal.throwIfAborted(); // some clients of models end quietly on an abort
      await node.object(Answer, id).save(text); // (1)
    },
    { lingerMs: 60_000 },
  );
  Readable.from(node.streams.read(answer))
    .on("error", () => {})
    .resume(); // (2)
  await node.names.register(`answer:${id}`, answer);
  return id;
}

// A new name may not have reached this node yet. The wait times out after 10 s.
const find = async (id: string, signal: AbortSignal) =>
  (await node.names.waitFor(`answer:${id}`, { signal })).pid;

async function* events(id: string, start: number, signal: AbortSignal) {
  yield `retry: 500\nid: ${start}\n\n`;
  let count = start;
  let outcome = "done";
  try {
    for await (const token of node.streams.read<string>(await find(id, signal), { start, signal }))
      yield `id: ${++count}\ndata: ${JSON.stringify(token)}\n\n`; // as JSON, a line break cannot end the event
  } catch (error) {
    if (signal.aborted) return;
    outcome = error instanceof StreamFailedError && error.reason === "cancelled" ? "stopped" : "failed";
    if (outcome === "failed") console.warn(error);
  }
  yield `event: end\ndata: ${outcome}\n\n`;
}

const server = createServer(async (request, response) => {
  const left = new AbortController();
  response.on("close", () => left.abort());
  try {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://localhost");
    const id = searchParams.get("id") ?? ""; // a real server checks that the answer belongs to the user
    if (pathname === "/saved")
      response
        .setHeader("content-type", "application/json")
        .end(JSON.stringify(await node.object(Answer, id).text()));
    else if (pathname !== "/answer") response.writeHead(200, { "content-type": "text/html" }).end(page);
    else if (request.method === "POST") response.end(await ask(searchParams.get("question") ?? ""));
    else if (request.method === "DELETE")
      response.end(`${await node.streams.cancel(await find(id, left.signal))}`);
    else {
      response.writeHead(200, { "content-type": "text/event-stream", "cache-control": "no-store" });
      await pipeline(events(id, Number(request.headers["last-event-id"] ?? 0), left.signal), response);
    }
  } catch (error) {
    if (!left.signal.aborted) console.warn(error);
    if (!response.headersSent) response.writeHead(503).end();
  }
}).listen(Number(process.argv[2]), "127.0.0.1", () => console.log("ready"));

await new Promise((resolve) => process.on("SIGINT", resolve).on("SIGTERM", resolve));
setTimeout(() => server.closeAllConnections(), 1_000).unref();
await once(server.close(), "close");
await sleep(2_000); // lets the browsers reconnect: a drain does not wait for a finished answer without a reader
await node.drain({ acceptMs: 1_000, deadlineMs: 120_000 });
