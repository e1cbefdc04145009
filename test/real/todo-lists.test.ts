import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { WebSocket } from "ws";
import type { TodoList } from "../../examples/todo-lists/todos.ts";
import { connect, type Seen } from "../../src/channels-client.ts";
import { programOf } from "../programs/program.ts";
import { openBrowser } from "../support/chromium.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { OsProcess } from "../support/os-process.ts";
import { says, visit } from "../support/page-visit.ts";
import { PostgresServer } from "../support/postgres-server.ts";

const MAIN = new URL("../../examples/todo-lists/main.ts", import.meta.url);

/** The users that the list is shared with during each kill. Each is an object that may run on either node. */
const FRIENDS = ["carol", "dave", "erin", "frank", "grace", "heidi"];

let browser: Browser;
beforeAll(async () => {
  browser = await openBrowser();
});
afterAll(() => browser?.close());
afterEach(async () => {
  await Promise.all(browser.contexts().map((context) => context.close()));
});

test("the todo example with file storage loses and duplicates no edit when nodes are killed", async () => {
  const folder = mkdtempSync(join(tmpdir(), "todo-lists-"));
  try {
    await typeThroughKills({ DATA: folder });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test("the todo example with PostgreSQL loses and duplicates no edit when nodes are killed", async () => {
  await using postgres = await PostgresServer.start();
  await typeThroughKills({ DATABASE_URL: postgres.url });
  const saved =
    "SELECT type, count(*)::int FROM rollcall_object WHERE state IS NOT NULL GROUP BY 1 ORDER BY 1";
  expect(await postgres.ask(saved)).toEqual([
    { type: "list", count: 1 },
    { type: "person", count: 2 + 2 * FRIENDS.length },
  ]);
});

async function typeThroughKills(env: Readonly<Record<string, string>>): Promise<void> {
  const port = await freePort();
  const { NATS_URL: _others, ...own } = process.env;
  await using example = new OsProcess([programOf(MAIN)], {
    env: { ...own, ...env, PORT: `${port}`, ROLLCALL_BUS_PORT: `${await freePort()}` },
  });
  const ann = await open(example, port, "ann");
  const bob = await open(example, port + 1, "bob");
  await ann.getByPlaceholder("Groceries").fill("Party");
  await ann.getByText("New list").click();
  await ann.getByPlaceholder("A friend's name").fill("bob");
  await ann.getByText("Share", { exact: true }).click();
  await says(bob, "h2", "Party");

  const wanted: string[] = [];
  const members = ["ann", "bob"];
  // Kills each node once, so that the list's owner is hit. The second is killed when the first is back.
  for (const killed of [port, port + 1]) {
    const friends = FRIENDS.map((friend) => `${friend} ${killed}`);
    members.push(...friends);
    // This call takes effect, but its reply is lost, so Bob's client repeats it after the kill.
    await bob.evaluate("socket.onmessage = null");
    await typeAll(bob, "1");
    wanted.push("1");
    await eventually(async () => (await todosOf(ann)).length === wanted.length);
    const working = Promise.all([
      shareWithAll(ann, friends).then(() => typeAll(ann, "abcdefghijkl")),
      typeAll(bob, "ABCDEFGHIJKL"),
    ]);
    wanted.push(..."abcdefghijklABCDEFGHIJKL");
    await says(ann, ".members", friends[0] ?? "");
    process.kill(await pidOf(example, killed), "SIGKILL");
    await bob.evaluate("socket.onmessage || socket.close()");
    await working;
    await eventually(
      async () => {
        const [anns, bobs] = [await todosOf(ann), await todosOf(bob)];
        return anns.join() === bobs.join() && [...anns].sort().join() === [...wanted].sort().join();
      },
      { what: () => `${wanted.join()} was typed. ${example.output}` },
    );
    await says(bob, ".members", members.join(", "));
    await eventually(() => pidsOf(example, killed).length === 2);
  }
  // A page shows a todo once even if the list has it twice.
  const topic = `list:${await ann.locator("section").getAttribute("id")}`;
  const { value } = await firstSeen(port, "bob", topic);
  expect((value as TodoList).todos.map(({ text }) => text)).toEqual(await todosOf(ann));
  for (const secret of [topic, "person:ann"])
    expect(await firstSeen(port, "eve", secret)).toEqual({ status: "refused" });
  example.signal("SIGTERM");
  expect(await example.ended()).toBe(0);
  // A kill can interrupt `share` between its two saves. The server logs that, and the page calls again.
  expect(example.stderr.replace(/^.*call to an object failed.*"call":"share".*\n/gm, "")).toBe("");
}

async function open(example: OsProcess, port: number, user: string): Promise<Page> {
  await pidOf(example, port);
  const { page } = await visit(browser, `http://127.0.0.1:${port}/`);
  await page.addInitScript(
    "WebSocket = class extends WebSocket { constructor(...args) { super(...args); window.socket = this; } }",
  );
  await page.getByLabel("Who are you?").fill(user);
  await page.getByText("Continue").click();
  await says(page, "#status", "connected");
  return page;
}

async function firstSeen(port: number, user: string, topic: string): Promise<Seen<unknown>> {
  const client = connect(`http://127.0.0.1:${port}/socket`, { token: () => user, transport: WebSocket });
  const seen = await new Promise<Seen<unknown>>((resolve) => client.live(topic).subscribe(resolve));
  client.close();
  return seen;
}

/** Types each letter as one todo. Each is sent only once, so a lost one shows in the final list. */
async function typeAll(page: Page, letters: string): Promise<void> {
  const field = page.getByLabel("New todo");
  for (const letter of letters) {
    await field.press(letter);
    await field.press("Enter");
  }
}

async function shareWithAll(page: Page, friends: readonly string[]): Promise<void> {
  for (const friend of friends) {
    await page.getByPlaceholder("A friend's name").fill(friend);
    await page.getByText("Share", { exact: true }).click();
  }
}

function todosOf(page: Page): Promise<readonly string[]> {
  return page.locator("li span").allInnerTexts();
}

/** The pids of the current process on that port and of its killed predecessors. */
function pidsOf(example: OsProcess, port: number): readonly number[] {
  const lines = example.output.matchAll(new RegExp(`:${port} .* -9 (\\d+)`, "g"));
  return [...lines].map(([, pid]) => Number(pid));
}

async function pidOf(example: OsProcess, port: number): Promise<number> {
  await eventually(() => pidsOf(example, port).length > 0, { what: () => example.output });
  return pidsOf(example, port).at(-1) ?? 0;
}
