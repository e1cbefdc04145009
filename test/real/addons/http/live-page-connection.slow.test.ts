import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import { type ClusterNode, embeddedBus, startNode } from "../../../../src/index.ts";
import { openBrowser } from "../../../support/browser/chromium.ts";
import {
  DESKTOP,
  giveToken,
  PHONE,
  says,
  textOf,
  type Visit,
  visit,
} from "../../../support/browser/page-visit.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";

const MANY = 100_000;
const READ = "read-token-of-the-test";
const ADMIN = "admin-token-of-the-test";

let browser: Browser;
let node: ClusterNode;
let opened: Visit | undefined;

beforeAll(async () => {
  browser = await openBrowser();
});

afterAll(async () => {
  await browser?.close();
});

beforeEach(async () => {
  const bus = embeddedBus({ port: await freePort() });
  node = await startNode({ cluster: "page", name: "oslo", bus });
});

afterEach(async () => {
  await opened?.page.context().close();
  opened = undefined;
  await node.stop();
});

async function open(url: string, options = {}): Promise<Page> {
  opened = await visit(browser, url, options);
  return opened.page;
}

describe("the live page's connection", () => {
  test("the live page reports a lost connection, and resumes after reconnecting", async () => {
    const service = await startService(node, { port: 0, tokens: false });
    await using proxy = await TcpProxy.start(service.port);
    await node.names.register("first", node.spawn());
    const page = await open(`http://127.0.0.1:${proxy.port}/`, DESKTOP);
    await says(page, "#status-text", /^Live$/);
    await says(page, "#name-rows", "first");
    await says(page, "#ready-text", "Ready");
    proxy.cut();
    await says(page, "#status-text", /^Reconnecting in \d+ s$/);
    await says(page, "#stale", /^The server of this page does not answer\. The last contact was .+ ago\.$/);
    await node.names.register("second", node.spawn());
    proxy.heal();
    await says(page, "#name-rows", "second");
    await says(page, "#status-text", /^Live$/);
    await page.locator("#stale").waitFor({ state: "hidden" });
    expect((await textOf(page, "#timeline")).match(/first/g)).toHaveLength(1);
    expect(opened?.problems).toEqual([]);
    await service.close();
  });

  test("the live page asks for an access token if the service requires one", async () => {
    const tokens = [
      { scope: "read", token: READ },
      { scope: "admin", token: ADMIN },
    ] as const;
    const service = await startService(node, { port: 0, tokens });
    await node.names.register("a/b?c#d <b>", node.spawn());
    const page = await open(`${service.url}/`, { ...PHONE, colorScheme: "light" });
    await says(page, "#status-text", "Token needed");
    await says(page, "#token-why", "This page needs a token");
    await giveToken(page, "wrong-token-of-the-test");
    await says(page, "#token-why", "does not know this token");
    await giveToken(page, READ);
    await says(page, "#status-text", "Live");
    const evict = page.getByRole("button", { name: "Evict a/b?c#d <b>" });
    await evict.click();
    await says(page, "#evict-words", "Evict a/b?c#d <b> from oslo?");
    await page.getByRole("button", { name: "Evict", exact: true }).click();
    await says(page, "#said", "a/b?c#d <b> was not evicted: The token does not allow admin");
    await evict.waitFor({ state: "hidden" });
    await giveToken(page, ADMIN);
    await page.reload();
    await evict.click();
    await page.getByRole("button", { name: "Cancel" }).click();
    expect(node.names.count()).toBe(1);
    await evict.click();
    await page.getByRole("button", { name: "Evict", exact: true }).click();
    await says(page, "#said", "a/b?c#d <b> was evicted.");
    await says(page, "#names-note", "There are no names.");
    expect(node.names.count()).toBe(0);
    expect(opened?.problems).toEqual([]);
    await service.close();
  });

  test("the live page's token dialog takes the server's link, a header or a variable", async () => {
    await using service = await startService(node, { port: 0 });
    const page = await open(`${service.url}/`);
    const { pageUrl, token } = service;
    for (const pasted of [
      pageUrl,
      `Bearer ${token}`,
      `Authorization: bearer ${token}`,
      `ROLLCALL_TOKEN=${token}`,
    ]) {
      await says(page, "#token-dialog", /needs a token\. Open the link that the server printed/);
      expect(await textOf(page, "#token-dialog")).not.toMatch(/Authorization|startService/);
      await giveToken(page, pasted);
      await says(page, "#status-text", /^Live/);
      await page.getByRole("button", { name: "Token" }).click();
      await page.getByRole("button", { name: "Forget" }).click();
    }
    expect(opened?.problems).toEqual([]);
  });

  test("the live page shows that an eviction waits, and then an outcome that fades", async () => {
    await using service = await startService(node, { port: 0 });
    await using proxy = await TcpProxy.start(service.port);
    for (const name of ["<b>kept</b>", "gone"]) await node.names.register(name, node.spawn());
    const page = await open(`http://127.0.0.1:${proxy.port}/#token=${service.token}`, DESKTOP);
    await says(page, "#name-count", /^2$/);
    proxy.stall();
    await node.names.unregister("gone");
    for (const name of ["<b>kept</b>", "gone"]) {
      await page.getByRole("button", { name: `Evict ${name}` }).click();
      await page.getByRole("button", { name: "Evict", exact: true }).click();
    }
    await says(page, "#said", "Evicting <b>kept</b>… Evicting gone…");
    proxy.heal();
    await says(page, "#said", "<b>kept</b> was evicted. gone was not evicted");
    const colors = `[...document.querySelectorAll("#said > p")].map((line) => getComputedStyle(line).color)`;
    expect(new Set(await page.evaluate<string[]>(colors)).size).toBe(2);
    await page.evaluate(
      `document.querySelector("#said").getAnimations({ subtree: true }).forEach((each) => each.finish())`,
    );
    await says(page, "#said", /^$/);
    expect(opened?.problems).toEqual([]);
  });

  test("the live page takes the token out of its link, and keeps it across a reload", async () => {
    await using service = await startService(node, { port: 0 });
    await node.names.register("first", node.spawn());
    const page = await open(service.pageUrl);
    await says(page, "#name-rows", "first");
    expect(page.url()).toBe(`${service.url}/`);
    const requested: string[] = [];
    page.on("request", (request) => requested.push(request.url()));
    await page.reload();
    await page.getByRole("button", { name: "Evict first" }).click();
    await page.getByRole("button", { name: "Evict", exact: true }).click();
    await says(page, "#said", "first was evicted.");
    expect(requested.join()).toContain("v1/watch/all");
    expect(requested.join()).not.toContain(service.token);
    expect(opened?.problems).toEqual([]);
  });

  test("the live page asks for the token of a restarted server, and accepts its new link", async () => {
    await using before = await startService(node, { port: 0 });
    const page = await open(before.pageUrl);
    await says(page, "#status-text", /^Live/);
    await before.close({ deadlineMs: 100 });
    await using after = await startService(node, { port: before.port });
    await node.names.register("later", node.spawn());
    await says(page, "#token-why", "does not know this token");
    await page.goto(after.pageUrl);
    await says(page, "#name-rows", "later");
    expect([page.url(), await page.locator("#token-dialog").isVisible()]).toEqual([`${after.url}/`, false]);
    await page.reload();
    await says(page, "#name-rows", "later");
    expect(opened?.problems).toEqual([]);
  });

  test("the live page searches all 100,000 registered names, although it lists only some", async () => {
    const holder = node.spawn();
    for (let from = 0; from < MANY; from += 1_000)
      await Promise.all(
        Array.from({ length: 1_000 }, (_, index) => node.names.register(`user:${from + index}`, holder)),
      );
    const service = await startService(node, { port: 0 });
    const page = await open(service.pageUrl, DESKTOP);
    await says(page, "#name-count", "100,000");
    await says(page, "#names-note", "Showing the first 200 of 100,000 names. Search to find others.");
    expect(await page.locator("#name-rows tr").count()).toBe(200);
    await page.getByRole("searchbox").fill("USER:77777");
    await says(page, "#names-note", "1 name of 100,000");
    expect(await textOf(page, "#name-rows")).toMatch(/^user:77777 oslo/);
    holder.exit();
    await says(page, "#names-note", "There are no names.");
    await says(page, "#name-count", /^0$/);
    expect(opened?.problems).toEqual([]);
    await service.close();
  });

  test("the live page serves only its own files, with a strict Content-Security-Policy", async () => {
    const service = await startService(node, { port: 0 });
    const answer = await fetch(`${service.url}/`);
    expect(answer.headers.get("content-security-policy")).toMatch(
      /^default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self';/,
    );
    const html = await answer.text();
    const files = Array.from(html.matchAll(/(?:src|href)="([^"#]+)"/g), ([, file]) => file);
    expect(files.length).toBeGreaterThan(4);
    for (const file of files) expect((await fetch(`${service.url}/${file}`)).status, file).toBe(200);
    expect((await fetch(`${service.url}/jsconfig.json`)).status).toBe(404);
    await service.close();
  });
});
