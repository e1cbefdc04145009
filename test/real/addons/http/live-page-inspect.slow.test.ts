import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { parseTokens, startService } from "../../../../src/http.ts";
import { natsBus, startNode } from "../../../../src/index.ts";
import { openBrowser } from "../../../support/browser/chromium.ts";
import { DESKTOP, giveToken, PHONE, says, visit } from "../../../support/browser/page-visit.ts";
import { eventually } from "../../../support/eventually.ts";
import { BIDI_NAME, HTML_NAME } from "../../../support/http/live-page-fixture.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";
import { TROUBLES, TroubledCluster } from "../../../support/processes/troubled-cluster.ts";

let browser: Browser;

beforeAll(async () => {
  browser = await openBrowser();
});

afterAll(async () => {
  await browser?.close();
});

async function open(url: string) {
  const { page, problems } = await visit(browser, url, DESKTOP);
  onTestFinished(async () => {
    await page.context().close();
    expect(problems).toEqual([]);
  });
  return page;
}

test("the inspect panel names five troubles, and fits a phone", async () => {
  await using troubled = await TroubledCluster.open();
  const { NATS_URL: servers, ROLLCALL_CLUSTER: cluster } = troubled.variables;
  await using web = await startNode({ cluster, name: "web", bus: natsBus({ servers }) });
  await using service = await startService(web, { port: 0 });
  const page = await open(service.pageUrl);
  await page.click("#inspect summary");
  for (const [list, { culprit, node }] of Object.entries(TROUBLES))
    await says(page, `.inspect-${list} li:first-child`, new RegExp(`^${culprit} \\d.* ${node}`));
  await page.setViewportSize(PHONE.viewport);
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(PHONE.viewport.width);
});

test("the panel inspects only while it is open", async () => {
  await using fixture = await ServiceFixture.start();
  const page = await open((await fixture.serve()).service.url);
  let requests = 0;
  // The request stays pending, so only closing the panel can end it.
  await page.route(/v1\/inspect/, () => {
    requests += 1;
  });
  await page.clock.install();
  await page.reload();
  await says(page, "#status", "Live");
  expect(requests).toBe(0);
  await page.click("#inspect summary");
  await eventually(() => requests === 1);
  await Promise.all([page.waitForEvent("requestfailed"), page.click("#inspect summary")]);
  await Promise.all([page.waitForResponse(/readyz/), page.clock.runFor(6_000)]);
  expect(requests).toBe(1);
});

test("the panel shows labels as text, and only to admins", async () => {
  await using fixture = await ServiceFixture.start();
  const [read, admin] = ["read-0123456789ab", "admin-0123456789ab"];
  const { node, service } = await fixture.serve({ tokens: parseTokens(`read=${read},admin=${admin}`) });
  await node.names.register(
    BIDI_NAME,
    node.spawn(Object.defineProperty(() => {}, "name", { value: HTML_NAME })),
  );
  const page = await open(service.url);
  await page.locator("#token-dialog").waitFor();
  await giveToken(page, admin);
  await page.click("#inspect summary");
  await says(page, ".inspect-counts", HTML_NAME);
  await says(page, ".inspect-counts", "pay\\u{202e}");
  await giveToken(page, read);
  expect(await page.locator("#inspect li").count()).toBe(0);
  await says(page, "#inspect", "needs an admin token");
});

test("the list of nodes marks a node while it discards messages", async () => {
  await using fixture = await ServiceFixture.start();
  const { service } = await fixture.serve({}, { name: "web" });
  const { node } = await fixture.serve({}, { name: "worker", limits: { mailbox: 1 } });
  const { pid } = node.spawn(() => {});
  const page = await open(service.url);
  const flood = setInterval(() => {
    for (let count = 0; count < 5; count += 1) node.send(pid, count);
  }, 50);
  await says(page, ".refusing", /^worker .* refused or discarded, now \d/).finally(() =>
    clearInterval(flood),
  );
  await page.locator(".refusing").waitFor({ state: "detached" });
  await says(
    page,
    "#node-list",
    `${node.stats().messages.mailboxFull.toLocaleString("en")} messages refused`,
  );
});
