import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import type { Seen } from "../../../src/channels-client.ts";
import { openBrowser } from "../../support/browser/chromium.ts";
import { PHONE, says, textOf } from "../../support/browser/page-visit.ts";
import { eventually } from "../../support/eventually.ts";
import {
  actOn,
  clientOf,
  createList,
  logIn,
  openPage,
  say,
  startExample,
  submitName,
} from "../../support/examples/todo-lists.ts";
import { freePort } from "../../support/network/free-port.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";

const TOKEN_SECONDS = 4;

const folder = mkdtempSync(join(tmpdir(), "todo-lists-"));
let browser: Browser;
let example: OsProcess;
let port: number;
/** A computer on the first node, and a phone on the second. Each test logs in with names of its own. */
let computer: Page;
let phone: Page;

beforeAll(async () => {
  port = await freePort();
  example = await startExample(port, { DATA: join(folder, "shared") });
  browser = await openBrowser();
  computer = await openPage(browser, example, port);
  phone = await openPage(browser, example, port + 1, PHONE);
});
afterEach(async () => {
  await computer.context().setOffline(false);
  for (const page of [computer, phone]) if (await page.getByText("Log out").isVisible()) await logOut(page);
  expect(example.stderr).toBe("");
});
afterAll(async () => {
  await browser?.close();
  // The nodes write to the folder until they have drained.
  example?.signal("SIGTERM");
  await example?.ended();
  rmSync(folder, { recursive: true, force: true });
});

test("the todo page shows why a login was refused, and accepts the next one", async () => {
  await submitName(computer, "mallory");
  await says(computer, "#notice", "mallory is blocked.");
  await logIn(computer, "ann");
  expect(await computer.locator("#notice").isVisible()).toBe(false);
});

test("the todo page shows a connecting status while offline, and a connected status afterwards", async () => {
  await logIn(computer, "bea");
  await computer.context().setOffline(true);
  await computer.evaluate("socket.close()");
  await says(computer, "#status", "Connecting …");
  await computer.context().setOffline(false);
  await says(computer, "#status", "bea, you are connected.");
});

test("the todo page shows no data of the previous user after a new login", async () => {
  await createList(await logIn(computer, "cleo"), "Secrets");
  await computer.getByText("Secrets").waitFor();
  await logOut(computer);
  await createList(await logIn(computer, "dan"), "Chores");
  await computer.getByText("Chores").waitFor();
  expect(await computer.locator("h2").allTextContents()).toEqual(["Chores"]);
  expect(await textOf(computer, ".members")).toBe("dan");
});

test("a todo list shows its current viewers only to users with access", async () => {
  await shareList("emma", "finn");
  await says(computer, ".viewers", "Here now: emma (computer), finn (phone)");
  const key = await computer.locator("section").getAttribute("id");
  const stranger = clientOf(port, "eve");
  for (const store of [stranger.live(`list:${key}`).presence, stranger.channel(`chat:${key}`)])
    expect(await new Promise<Seen<unknown>>((resolve) => store.subscribe(resolve))).toMatchObject({
      status: "refused",
    });
  stranger.close();
  await logOut(phone);
  await says(computer, ".viewers", /^Here now: emma \(computer\)$/);
});

test("the todo example's chat shows each message once, and the recent messages after the next login", async () => {
  await shareList("gina", "hugo");
  await say(computer, "Cake?");
  await says(phone, ".chat", "gina: Cake?");
  await says(computer, ".chat", "gina: Cake?");
  await say(phone, "Yes");
  await says(computer, ".chat", "hugo: Yes");
  expect(await textOf(computer, ".chat")).toBe("gina: Cake? hugo: Yes");
  await logOut(computer);
  await logIn(computer, "gina");
  await says(computer, ".chat", "hugo: Yes");
  expect(await textOf(computer, ".chat")).toBe("gina: Cake? hugo: Yes");
});

test("the todo example delivers a reminder only to its recipient, who is on another node", async () => {
  await shareList("ida", "jon");
  await actOn(computer, "jon", "Nudge");
  await says(phone, "#notice", "ida asks you to look at Party.");
  expect(await computer.locator("#notice").isVisible()).toBe(false);
  await actOn(computer, "eve", "Nudge");
  await says(computer, "#notice", "eve does not have this list.");
});

test("a user removed from a shared todo list loses access and is told why", async () => {
  await shareList("kim", "leo");
  await actOn(phone, "kim", "Unshare");
  await says(phone, "#notice", "kim created this list, and keeps it.");
  await actOn(computer, "leo", "Unshare");
  await says(phone, "section", /^Party kim removed you from this list\.$/);
  await say(computer, "A surprise");
  await says(computer, ".chat", "A surprise");
  expect(await phone.locator(".chat").textContent()).toBe("");
  await actOn(computer, "leo", "Share");
  await says(phone, "section", /^Party Here now: .* kim: A surprise$/);
});

test("the todo page stays connected after its first auth token expires, without rejoining its channels", async () => {
  const ownPort = await freePort();
  await using own = await startExample(ownPort, {
    DATA: join(folder, "renewal"),
    TOKEN_SECONDS: `${TOKEN_SECONDS}`,
  });
  const page = await openPage(browser, own, ownPort);
  const events: string[] = [];
  let lastRenewalMs = 0;
  page.on("websocket", (socket) => {
    socket.on("framesent", ({ payload }) => {
      const [, , , event] = JSON.parse(String(payload));
      events.push(event);
      if (event === "renew") lastRenewalMs = Date.now();
    });
    socket.on("close", () => events.push("close"));
  });
  await createList(await logIn(page, "ann"), "Party");
  await say(page, "Before");
  await says(page, ".chat", "Before");
  const firstExpiresByMs = Date.now() + 1_000 * TOKEN_SECONDS;
  events.length = 0;
  await eventually(() => events.includes("close") || lastRenewalMs > firstExpiresByMs);
  expect(events.filter((event) => event === "close" || event === "phx_join")).toEqual([]);
  await say(page, "After");
  await says(page, ".chat", "ann: Before ann: After");
  own.signal("SIGTERM");
  await own.ended();
  expect(own.stderr).toBe("");
});

/** Logs in on both pages, and waits until the friend sees the list that the creator has shared. */
async function shareList(creator: string, friend: string): Promise<void> {
  await Promise.all([logIn(computer, creator), logIn(phone, friend)]);
  await createList(computer, "Party");
  await actOn(computer, friend, "Share");
  await says(phone, ".members", `${creator}, ${friend}`);
}

function logOut(page: Page): Promise<void> {
  return page.getByText("Log out").click();
}
