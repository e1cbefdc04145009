import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { eventually, WAIT_TIMEOUT_MS } from "../eventually.ts";

export const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true };
export const DESKTOP = { viewport: { width: 1280, height: 900 } };

export interface Visit {
  readonly page: Page;
  /** The page's errors, and its requests to other hosts. */
  readonly problems: readonly string[];
}

/** Opens a page in a new browser context, and records its errors. */
export async function visit(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<Visit> {
  // Disable animations, because without a GPU they use a lot of CPU time.
  const context = await browser.newContext({ reducedMotion: "reduce", ...options });
  context.setDefaultTimeout(WAIT_TIMEOUT_MS);
  const page = await context.newPage();
  const problems: string[] = [];
  page.on("console", (message) => {
    // Browsers log every HTTP error response. Ignore those: tests check how the page handles them.
    if (message.type() === "error" && !/Failed to load resource/.test(message.text()))
      problems.push(message.text());
  });
  page.on("pageerror", (error) => problems.push(String(error)));
  const { host } = new URL(url);
  page.on("request", (request) => {
    if (new URL(request.url()).host !== host) problems.push(`asks ${request.url()}`);
  });
  await page.goto(url);
  return { page, problems };
}

/** Returns an element's text, with whitespace collapsed. */
export async function textOf(page: Page, where: string): Promise<string> {
  return (await page.locator(where).innerText()).replace(/\s+/g, " ").trim();
}

/** Waits until an element contains this text. */
export async function says(page: Page, where: string, expected: string | RegExp): Promise<void> {
  let seen = "";
  await eventually(
    async () => {
      seen = await textOf(page, where);
      return typeof expected === "string" ? seen.includes(expected) : expected.test(seen);
    },
    { what: () => `${where} says ${JSON.stringify(seen)} and not ${expected}` },
  );
}

/** Enters an access token on the live page. */
export async function giveToken(page: Page, token: string): Promise<void> {
  if (!(await page.locator("#token-dialog").isVisible()))
    await page.getByRole("button", { name: "Token" }).click();
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.getByRole("button", { name: "Use" }).click();
}

/** Holds a page's date, while its timers keep running. It reloads, because the new clock cannot cancel the timers of the old one. */
export async function holdTime(page: Page, atMs: number): Promise<void> {
  await page.clock.setFixedTime(atMs);
  await page.reload();
}

/**
 * Moves the date after `holdTime`, and waits until the live page has redrawn.
 *
 * @returns the texts of these elements in that frame, or "" for a hidden one
 */
export async function setTime(page: Page, atMs: number, read: readonly string[] = []): Promise<string[]> {
  await page.clock.setFixedTime(atMs);
  return page.evaluate(`(async () => {
    dispatchEvent(new Event("resize"));
    for (const _ of [1, 2]) await new Promise(requestAnimationFrame);
    const elements = ${JSON.stringify(read)}.map((where) => document.querySelector(where));
    return elements.map(({ hidden, textContent }) => (hidden ? "" : textContent));
  })()`);
}
