import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import type { TodoList } from "../../../examples/todo-lists/todos.ts";
import type { Seen } from "../../../src/channels-client.ts";
import { openBrowser } from "../../support/browser/chromium.ts";
import { says } from "../../support/browser/page-visit.ts";
import { eventually } from "../../support/eventually.ts";
import {
  actOn,
  clientOf,
  createList,
  logIn,
  openPage,
  pidOf,
  pidsOf,
  say,
  startExample,
} from "../../support/examples/todo-lists.ts";
import { freePort } from "../../support/network/free-port.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";

/** The users that the list is shared with during each kill. Each is an object that may run on either node. */
const FRIENDS = ["carol", "dave", "erin", "frank", "grace", "heidi"];

const WARNINGS_AFTER_KILL = [
  /A node was lost/,
  // A kill can interrupt `share` between its two saves. The page then calls again.
  /call to an object failed.*"call":"share"/,
  // A page can rejoin before the killed node is declared down, and that node cannot confirm the join.
  /A client joined a topic before all nodes knew/,
];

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
    { type: "rollcall.history.channels", count: 1 },
    { type: "rollcall.owner", count: 1 },
  ]);
});

async function typeThroughKills(env: Readonly<Record<string, string>>): Promise<void> {
  const port = await freePort();
  await using example = await startExample(port, env);
  const ann = await logIn(await openPage(browser, example, port), "ann");
  const bob = await logIn(await openPage(browser, example, port + 1), "bob");
  await createList(ann, "Party");
  await actOn(ann, "bob", "Share");
  await says(bob, "h2", "Party");
  await say(ann, "Before");
  await says(ann, ".chat", "Before");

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
  await say(bob, "After");
  for (const page of [ann, bob]) await says(page, ".chat", /^ann: Before bob: After$/);
  // A page shows a todo once even if the list has it twice.
  const topic = `list:${await ann.locator("section").getAttribute("id")}`;
  const { value } = await firstSeen(port, "bob", topic);
  expect((value as TodoList).todos.map(({ text }) => text)).toEqual(await todosOf(ann));
  for (const secret of [topic, "person:ann"])
    expect(await firstSeen(port, "eve", secret)).toEqual({ status: "refused", reason: expect.any(String) });
  example.signal("SIGTERM");
  expect(await example.ended()).toBe(0);
  const unexpected = example.stderr
    .split("\n")
    .filter((line) => line !== "" && !WARNINGS_AFTER_KILL.some((warning) => warning.test(line)));
  expect(unexpected, unexpected[0]).toEqual([]);
}

async function firstSeen(port: number, user: string, topic: string): Promise<Seen<unknown>> {
  const client = clientOf(port, user);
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
  for (const friend of friends) await actOn(page, friend, "Share");
}

function todosOf(page: Page): Promise<readonly string[]> {
  return page.locator("li span").allInnerTexts();
}
