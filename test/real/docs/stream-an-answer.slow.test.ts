import { once } from "node:events";
import { cp, readFile, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Browser, Page } from "playwright-core";
import { beforeAll, expect, test } from "vitest";
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { openBrowser } from "../../support/browser/chromium.ts";
import { says, visit } from "../../support/browser/page-visit.ts";
import { DocReader } from "../../support/docs/doc-reader.ts";
import { eventually, pause } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { RoundRobinProxy } from "../../support/network/round-robin-proxy.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const AWKWARD = " <b>é😀</b> &amp;\r\n\nevent: end\ndata: done\n\n";
/** At 64 KiB each, far more than the sockets and the stream can buffer. */
const LARGE_TOKENS = 1_000;
/** Three times the `retry` of the example. */
const QUIET_MS = 1_500;
/** More than the example's steps before its drain, and the default deadline of a drain. */
const LONG_ANSWER_MS = 35_000;

/** This model answers until it gets a line of input, so that each fault hits a running answer on any machine. */
const SCRIPTED_MODEL = `import { setTimeout as sleep } from "node:timers/promises";
export async function* tokens(question, signal) {
  let count = 0, order;
  signal.onabort = () => console.log("aborted");
  process.stdin.once("data", (line) => (order = String(line).trim())).unref();
  // The server's own reader would drop the start of a large answer before the client connects.
  if (question === "large") do yield await sleep(50, ""); while (order === undefined);
  if (question === "large") while (count < ${LARGE_TOKENS}) yield String(++count).padEnd(65_536);
  else while (order === undefined) yield await sleep(50, ++count + ${JSON.stringify(AWKWARD)});
  console.log("yielded", count);
  if (order === "throw") throw new Error("out of tokens");
}`;

let archive: PackedArchive;
let browser: Browser;

beforeAll(async () => {
  [archive, browser] = await Promise.all([PackedArchive.create(), openBrowser()]);
  return () => Promise.all([archive.remove(), browser.close()]);
});

/** `npm run test:latest` runs the example's `mcp.mjs`, because it installs the MCP SDK. */
async function openExample(): Promise<DocReader> {
  const reader = await DocReader.open(archive, "examples/stream-an-answer/README.md");
  await cp("examples/stream-an-answer", reader.folder, { recursive: true });
  return reader;
}

/** The example's server on several OS processes, behind a proxy. */
class Site implements AsyncDisposable {
  readonly proxy = new RoundRobinProxy();
  readonly servers = new Map<number, OsProcess>();
  readonly nats: NatsServer;
  readonly #reader: DocReader;
  url = "";

  private constructor(reader: DocReader, nats: NatsServer) {
    this.#reader = reader;
    this.nats = nats;
  }

  static async start(model?: string, { servers = 3, lingerMs = 60_000 } = {}): Promise<Site> {
    const reader = await openExample();
    await writeFile(join(reader.folder, "package.json"), '{ "type": "module" }');
    if (model !== undefined) await writeFile(join(reader.folder, "model.ts"), model);
    const server = join(reader.folder, "server.ts");
    await writeFile(server, (await readFile(server, "utf8")).replace(/(?<=lingerMs: )\w+/, `${lingerMs}`));
    const site = new Site(reader, await NatsServer.start());
    reader.env["NATS_URL"] = site.nats.url;
    await Promise.all(Array.from({ length: servers }, () => site.add()));
    site.url = await site.proxy.listen();
    return site;
  }

  /** The server that got the last question. */
  get producer(): OsProcess {
    const questions = this.proxy.forwarded.filter(({ asked }) => asked.method === "POST");
    return this.servers.get(questions.at(-1)?.port ?? 0) as OsProcess;
  }

  get reads(): RoundRobinProxy["forwarded"] {
    return this.proxy.forwarded.filter(({ asked }) => asked.headers.accept === "text/event-stream");
  }

  async add(): Promise<void> {
    const port = await freePort();
    const server = this.#reader.start("npx tsx server.ts 3001", { 3001: `${port}` });
    await server.says(/^ready$/m);
    this.servers.set(port, server);
    this.proxy.ports.add(port);
  }

  remove(server: OsProcess, signal: NodeJS.Signals): void {
    for (const [port, each] of this.servers) if (each === server) this.proxy.ports.delete(port);
    server.signal(signal);
  }

  async ask(question: string): Promise<Page> {
    const { page } = await visit(browser, this.url);
    await page.getByLabel("Question").fill(question);
    await page.getByRole("button", { name: "Ask" }).click();
    await page.waitForURL(/id=/);
    await says(page, "#answer", /./);
    return page;
  }

  async saved(page: Page): Promise<unknown> {
    return (await fetch(`${this.url}/saved${new URL(page.url()).search}`)).json();
  }

  /** Checks the page's last state, and that it does not reconnect afterwards. */
  async endsAs(page: Page, state: string): Promise<void> {
    await says(page, "#state", /done|stopped|failed|disconnected/);
    const { length } = this.reads;
    await pause(QUIET_MS);
    expect(this.reads.length).toBe(length);
    expect(await page.textContent("#state")).toBe(state);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const part of [this.proxy, this.#reader, this.nats]) await part[Symbol.asyncDispose]();
  }
}

async function answerOf(page: Page): Promise<string> {
  return (await page.textContent("#answer")) ?? "";
}

async function grows(page: Page): Promise<void> {
  const { length } = await answerOf(page);
  await eventually(async () => (await answerOf(page)).length > length);
}

async function wholeText(producer: OsProcess): Promise<string> {
  await producer.says(/yielded \d+\n/);
  const length = Number(/yielded (\d+)/.exec(producer.stdout)?.[1]);
  return Array.from({ length }, (_, index) => `${index + 1}${AWKWARD}`).join("");
}

test.concurrent("the page shows the whole text once, through a reload, a restart of NATS and a rolling deploy", async () => {
  await using site = await Site.start(SCRIPTED_MODEL);
  const page = await site.ask("why?");
  const { producer } = site;
  // Only a read on another node depends on NATS.
  do {
    await page.reload();
    await grows(page);
  } while (site.servers.get(site.reads.at(-1)?.port ?? 0) === producer);

  await site.nats.kill();
  await site.nats.run();
  await grows(page);

  const old = new Map(site.servers);
  for (const server of [...old.values()].filter((each) => each !== producer)) {
    site.remove(server, "SIGTERM");
    await site.add();
    await grows(page);
  }
  site.remove(producer, "SIGTERM");
  // The producer must not exit, although the example's shutdown takes only 4 s without an answer.
  await Promise.all([site.add(), pause(5_000)]);
  await eventually(() => !old.has(site.reads.at(-1)?.port ?? 0));
  await grows(page);
  producer.type("end");

  await site.endsAs(page, "done");
  expect(await answerOf(page)).toBe(await wholeText(producer));
  expect(Number(site.reads.at(-1)?.asked.headers["last-event-id"])).toBeGreaterThan(0);
  for (const server of old.values()) expect(await server.ended(), server.output).toBe(0);
  expect(await site.saved(page)).toBe(await wholeText(producer));
});

test.concurrent("the only server finishes and saves a long answer in its drain, although the user has left", async () => {
  await using site = await Site.start(SCRIPTED_MODEL, { servers: 1, lingerMs: 0 });
  const page = await site.ask("why?");
  const { producer } = site;
  await page.close();
  site.remove(producer, "SIGTERM");
  await pause(LONG_ANSWER_MS);
  expect(producer.lines).not.toContain("aborted");
  producer.type("end");
  expect(await producer.ended(), producer.output).toBe(0);

  await site.add();
  expect(await site.saved(page)).toBe(await wholeText(producer));
});

test.concurrent("the page waits for a late name, and shows an error for an unknown one or a killed producer", async () => {
  await using site = await Site.start();
  await using node = await startNode(optionsFromEnvironment({ NATS_URL: site.nats.url }));
  const other = (await visit(browser, `${site.url}/?id=late`)).page;
  await says(other, "#state", /./);
  await node.names.register("answer:late", node.streams.spawn(["at last"]));
  await says(other, "#state", /done|failed/);
  expect(await answerOf(other)).toBe("at last");
  await node.stop();

  await other.goto(`${site.url}/?id=unknown`);
  const page = await site.ask("<i>why?</i>");
  site.remove(site.producer, "SIGKILL");
  await says(other, "#state", "failed");
  await site.endsAs(page, "failed");
  expect(await answerOf(page)).toMatch(/^You asked: <i>why\?<\/i>\n\n/);
});

test.concurrent("an answer ends when its model throws or the user stops it, and waits for a slow client", async () => {
  await using site = await Site.start(SCRIPTED_MODEL);
  const stopped = await site.ask("why?");
  await stopped.getByRole("button", { name: "Stop" }).click();
  await site.producer.says("aborted");
  await site.endsAs(stopped, "stopped");
  const text = await answerOf(stopped);
  await stopped.reload();
  await says(stopped, "#state", "stopped");
  expect(await answerOf(stopped)).toBe(text);
  expect(await site.saved(stopped)).toBe("");

  const failed = await site.ask("why?");
  site.producer.type("throw");
  await site.endsAs(failed, "failed");
  expect(await answerOf(failed)).toBe(await wholeText(site.producer));

  // A page cannot pause its EventSource, so the slow client is a socket that does not read.
  const id = await (await fetch(`${site.url}/answer?question=large`, { method: "POST" })).text();
  const [input] = await once(get(`${site.url}/answer?id=${id}`), "response");
  // A token shows that the client's reader has begun.
  await eventually(() => String(input.read()).includes("data: "));
  site.producer.type("go");
  await pause(2 * QUIET_MS);
  expect(site.producer.lines).not.toContain(`yielded ${LARGE_TOKENS}`);
  const data: string[] = [];
  for await (const line of createInterface({ input })) data.push(...(line.match(/(?<=^data: "?)\w+/) ?? []));
  // All tokens arrive, but the answer is too large to save.
  expect(data).toEqual([...Array.from({ length: LARGE_TOKENS }, (_, index) => `${index + 1}`), "failed"]);
});

test.concurrent("forward returns a response that is larger than a message", async () => {
  await using reader = await openExample();
  const program = `import { optionsFromEnvironment, startNode } from "rollcall";
import { forward, hold } from "./sessions.mjs";
const node = await startNode(optionsFromEnvironment());
await hold(node, "a", () => new Response("x".repeat(2_000_000)));
console.log((await (await forward(node, "a", new Request("http://localhost"))).text()).length);
await node.stop();`;
  await writeFile(join(reader.folder, "large.mjs"), program);
  const large = reader.shell("node large.mjs");
  expect(await large.ended(), large.output).toBe(0);
  expect(large.lines).toContain("2000000");
});
