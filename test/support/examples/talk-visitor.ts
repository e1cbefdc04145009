import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { eventually, WAIT_TIMEOUT_MS } from "../eventually.ts";

/** Playwright's timeout option for every wait on a page. */
export const PAGE_TIMEOUT = { timeout: WAIT_TIMEOUT_MS };

/** Collects the errors of all watched pages, and their requests to other hosts. */
export class PageErrors {
  readonly all: string[] = [];

  watch(page: Page): void {
    page.on("console", (message) => {
      // Browsers log every failed connection. Ignore those, because these tests break connections on purpose.
      if (message.type() === "error" && !/WebSocket|ERR_|Failed to load|blocked by CORS/.test(message.text()))
        this.all.push(message.text());
    });
    page.on("pageerror", (error) => this.all.push(String(error)));
    page.on("request", (request) => {
      const { hostname, protocol } = new URL(request.url());
      if (protocol !== "data:" && hostname !== "127.0.0.1") this.all.push(`asks ${request.url()}`);
    });
  }
}

/**
 * A script that records every connection status that the page shows, because a status may change before the test reads
 * it.
 */
const KEEP_STATUSES = `
  let last;
  new MutationObserver(() => {
    const { textContent } = document.querySelector("#status-text") ?? {};
    if (textContent !== undefined && last !== textContent) window.keepStatus((last = textContent));
  }).observe(document, { childList: true, characterData: true, subtree: true });
`;

interface VisitorOptions extends BrowserContextOptions {
  readonly problems?: PageErrors;
  /** Collects the URL of every WebSocket that the page opens. */
  readonly webSockets?: string[];
}

/** A browser tab that shows the talk example. */
export class TalkVisitor {
  readonly page: Page;
  /** They are kept outside the page, which is loaded again when it moves to another node. */
  readonly #statuses: string[] = [];

  private constructor(page: Page) {
    this.page = page;
  }

  static async open(
    browser: Browser,
    url: string,
    { problems, webSockets, ...options }: VisitorOptions = {},
  ): Promise<TalkVisitor> {
    // Disable animations, because without a GPU they use a lot of CPU time.
    const context = await browser.newContext({ reducedMotion: "reduce", ...options });
    context.setDefaultTimeout(WAIT_TIMEOUT_MS);
    const page = await context.newPage();
    problems?.watch(page);
    const visitor = new TalkVisitor(page);
    await page.exposeFunction("keepStatus", (status: string) => visitor.#statuses.push(status));
    await page.addInitScript(KEEP_STATUSES);
    page.on("websocket", (socket) => webSockets?.push(socket.url()));
    await page.goto(url);
    return visitor;
  }

  /**
   * Opens the page connected to this node. It reloads if a slow first connection made the page fail over to another
   * node.
   */
  static async openOn(
    browser: Browser,
    { name, url }: { readonly name: string; readonly url: string },
    options: VisitorOptions = {},
  ): Promise<TalkVisitor> {
    const visitor = await TalkVisitor.open(browser, url, options);
    const status = visitor.page.locator("#status[data-state=connected]");
    for (;;) {
      await status.waitFor(PAGE_TIMEOUT);
      if ((await visitor.page.locator("#status").textContent())?.includes(name) === true) return visitor;
      options.webSockets?.splice(0);
      await visitor.page.goto(url);
    }
  }

  /** Duplicates the tab with its session storage, so that both tabs are the same visitor. */
  async copy(url: string): Promise<TalkVisitor> {
    const visitor = await this.page.evaluate("sessionStorage.getItem('visitor')");
    const page = await this.page.context().newPage();
    await page.addInitScript(`sessionStorage.setItem("visitor", ${JSON.stringify(visitor)})`);
    await page.goto(url);
    return new TalkVisitor(page);
  }

  async connectedTo(name: string): Promise<void> {
    await this.page.locator(`#status[data-state=connected]:has-text("${name}")`).waitFor(PAGE_TIMEOUT);
  }

  async status(state: string, text = ""): Promise<void> {
    await this.page.locator(`#status[data-state=${state}]`, { hasText: text }).waitFor(PAGE_TIMEOUT);
  }

  /** Waits until the page shows this status, or has shown it earlier. */
  async hasShownStatus(text: string): Promise<void> {
    await eventually(() => this.#statuses.some((each) => each.includes(text)), {
      what: () => JSON.stringify(this.#statuses),
    });
  }

  async rename(name: string): Promise<void> {
    await this.page.getByLabel("Your name").fill(name);
    await this.page.getByLabel("Your name").blur();
  }

  async rate(rating: number): Promise<void> {
    await this.page.getByLabel("Your rating").fill(`${rating}`);
  }

  async cheer(emoji: string): Promise<void> {
    await this.page.getByRole("button", { name: `Send ${emoji}` }).click();
  }

  async seesAverage(average: string): Promise<void> {
    await this.page.locator("#average").filter({ hasText: average }).waitFor(PAGE_TIMEOUT);
  }

  async seesEmoji(emoji: string): Promise<void> {
    const flying = this.page.locator("#sky span", { hasText: emoji });
    await flying.first().waitFor({ ...PAGE_TIMEOUT, state: "attached" });
  }

  async hint(text: string): Promise<void> {
    await this.page.locator("#hint", { hasText: text }).waitFor(PAGE_TIMEOUT);
  }

  /** Waits until the page shows a node in this state: `here`, `reachable` or `gone`. */
  async seesNode(name: string, state: string): Promise<void> {
    await this.page.locator(`#nodes [data-state=${state}]`, { hasText: name }).waitFor(PAGE_TIMEOUT);
  }

  /** Returns the presence list that the page shows: visitor names with their nodes. */
  async people(): Promise<readonly string[]> {
    const names = await this.page.locator("#people .who").allInnerTexts();
    return names.map((each) => each.replace(" (you)", "").replace(/\s+/g, " ").trim());
  }

  close(): Promise<void> {
    return this.page.close();
  }
}

export async function expectAllVisitorsSee(visitors: readonly TalkVisitor[], expected: readonly string[]) {
  let seen: (readonly string[])[] = [];
  await eventually(
    async () => {
      seen = await Promise.all(visitors.map((each) => each.people()));
      return seen.every((each) => JSON.stringify([...each].sort()) === JSON.stringify(expected));
    },
    { what: () => JSON.stringify(seen) },
  );
}
