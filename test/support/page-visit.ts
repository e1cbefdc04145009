import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { eventually, PATIENCE_MS } from "./eventually.ts";

export const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true };
export const DESKTOP = { viewport: { width: 1280, height: 900 } };

export interface Visit {
  readonly page: Page;
  /** What went wrong in the page, and what it asked of other hosts. */
  readonly complaints: readonly string[];
}

/** Opens a page, and keeps what it complains of. */
export async function visit(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<Visit> {
  // What moves all the time is drawn by the processor here.
  const context = await browser.newContext({ reducedMotion: "reduce", ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  const complaints: string[] = [];
  page.on("console", (message) => {
    // A browser says so of each answer that is a refusal; what becomes of it the page shows.
    if (message.type() === "error" && !/Failed to load resource/.test(message.text()))
      complaints.push(message.text());
  });
  page.on("pageerror", (error) => complaints.push(String(error)));
  const { host } = new URL(url);
  page.on("request", (request) => {
    if (new URL(request.url()).host !== host) complaints.push(`asks ${request.url()}`);
  });
  await page.goto(url);
  return { page, complaints };
}

/** What a part of the page says, in one line. */
export async function textOf(page: Page, where: string): Promise<string> {
  return (await page.locator(where).innerText()).replace(/\s+/g, " ").trim();
}

/** Waits until a part of the page says this. */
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
