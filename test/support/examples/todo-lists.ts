import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { WebSocket } from "ws";
import { connect } from "../../../src/channels-client.ts";
import { programOf } from "../../programs/program.ts";
import { says, visit } from "../browser/page-visit.ts";
import { eventually } from "../eventually.ts";
import { freePort } from "../network/free-port.ts";
import { OsProcess } from "../processes/os-process.ts";

const MAIN = new URL("../../../examples/todo-lists/main.ts", import.meta.url);

/** Starts the todo lists example. Its nodes listen on `port` and the next one. */
export async function startExample(port: number, env: Readonly<Record<string, string>>): Promise<OsProcess> {
  const { NATS_URL: _others, ...own } = process.env;
  return new OsProcess([programOf(MAIN)], {
    env: { ...own, ...env, PORT: `${port}`, ROLLCALL_BUS_PORT: `${await freePort()}` },
  });
}

/** Opens the login form. The page keeps its latest WebSocket in `socket`. */
export async function openPage(
  browser: Browser,
  example: OsProcess,
  port: number,
  options?: BrowserContextOptions,
): Promise<Page> {
  await pidOf(example, port);
  const { page } = await visit(browser, `http://127.0.0.1:${port}/`, options);
  await page.evaluate(
    "WebSocket = class extends WebSocket { constructor(...args) { super(...args); window.socket = this; } }; 0",
  );
  return page;
}

export async function submitName(page: Page, user: string): Promise<void> {
  await page.getByLabel("Who are you?").fill(user);
  await page.getByText("Continue").click();
}

export async function logIn(page: Page, user: string): Promise<Page> {
  await submitName(page, user);
  await says(page, "#status", `${user}, you are connected.`);
  return page;
}

export async function createList(page: Page, title: string): Promise<void> {
  await page.getByPlaceholder("Groceries").fill(title);
  await page.getByText("New list").click();
}

export async function actOn(
  page: Page,
  friend: string,
  button: "Share" | "Nudge" | "Unshare",
): Promise<void> {
  await page.getByPlaceholder("A friend").fill(friend);
  await page.getByText(button, { exact: true }).click();
}

export async function say(page: Page, text: string): Promise<void> {
  await page.getByLabel("Message").fill(text);
  await page.getByLabel("Message").press("Enter");
}

/** Connects as this user without the page. */
export function clientOf(port: number, user: string) {
  const token = async () => (await fetch(`http://127.0.0.1:${port}/token?user=${user}`)).text();
  return connect(`http://127.0.0.1:${port}/socket`, { token, transport: WebSocket });
}

/** The pids of the current process on that port and of its killed predecessors. */
export function pidsOf(example: OsProcess, port: number): readonly number[] {
  const lines = example.output.matchAll(new RegExp(`:${port} .* -9 (\\d+)`, "g"));
  return [...lines].map(([, pid]) => Number(pid));
}

export async function pidOf(example: OsProcess, port: number): Promise<number> {
  await eventually(() => pidsOf(example, port).length > 0, { what: () => example.output });
  return pidsOf(example, port).at(-1) ?? 0;
}
