import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { type Service, startService } from "../../../../src/http.ts";
import {
  type ClusterNode,
  defineObject,
  defineService,
  embeddedBus,
  memoryObjects,
  startNode,
} from "../../../../src/index.ts";
import { memoryLeases } from "../../../../src/testing.ts";
import { openBrowser } from "../../../support/browser/chromium.ts";
import {
  DESKTOP,
  giveToken,
  holdTime,
  PHONE,
  says,
  setTime,
  textOf,
  type Visit,
  visit,
} from "../../../support/browser/page-visit.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { LONG_TTL_MS } from "../../../support/strict/ttl.ts";

const Cart = defineObject("cart", {
  state: () => ({ items: 0 }),
  calls: { add: (self) => (self.state.items += 1) },
});

let browser: Browser;
let web: ClusterNode;
let worker: ClusterNode;
let service: Service;
let opened: Visit | undefined;

beforeAll(async () => {
  browser = await openBrowser();
});

afterAll(async () => {
  await browser?.close();
});

beforeEach(async () => {
  const port = await freePort();
  const leases = memoryLeases({ ttlMs: LONG_TTL_MS });
  const start = (name: string) => startNode({ cluster: "page", name, bus: embeddedBus({ port }), leases });
  // The pids of `web-10` sort before those of `web-1`.
  web = await start("web-1");
  worker = await start("web-10");
  service = await startService(web, { port: 0 });
});

afterEach(async () => {
  const problems = opened?.problems;
  await opened?.page.context().close();
  opened = undefined;
  await service.close();
  await worker.stop();
  await web.stop();
  expect(problems).toEqual([]);
});

async function open(url = service.pageUrl): Promise<Page> {
  opened = await visit(browser, url, PHONE);
  return opened.page;
}

function numbered(count: number, nameOf: (index: number) => string): string[] {
  return Array.from({ length: count }, (_, index) => nameOf(index));
}

function hasFocus(target: Locator): Promise<boolean> {
  return target.evaluate((element) => element === element.ownerDocument.activeElement);
}

test("the live page shows a lock as one row, with its holders, time and waiters", async () => {
  const page = await open();
  await web.strictNames.register("leader", web.spawn());
  await says(page, "#strict-rows", /^leader web-1\S+ for [\d.]+ s \d+$/);
  const take = (node: ClusterNode) => node.strictNames.lock("api", { permits: 3 });
  const held = [await take(web), await take(web)];
  await says(page, "#strict-rows", /^api 2 of 3 permits on web-1 for [\d.]+ s leader/);
  held.push(await take(worker));
  const waiting = [web, worker].map((node) => node.strictNames.withLock("api", () => {}, { permits: 3 }));
  await says(page, "#strict-rows", /^api 3 of 3 permits on web-1 and web-10 for [\d.]+ s 2 waiting leader/);
  await says(page, "#strict-count", /^2$/);
  await Promise.all([...held.map((lock) => lock.release()), ...waiting]);
  await using _ = await worker.strictNames.lock("api", { permits: 3, take: "all" });
  await says(page, "#strict-rows", /^api a writer has 3 of 3 permits on web-10 for /);
  expect(await page.content()).not.toContain("rollcall.permit");
  await page.locator("#search").fill("rollcall.permit");
  await says(page, "#strict-names-note", "No strict name matches.");
});

test("the live page refuses to evict a name whose holder changed after the click", async () => {
  const former = web.spawn();
  await web.names.register("leader", former);
  const page = await open();
  await page.getByRole("button", { name: "Evict leader" }).click();
  former.exit();
  const { pid } = await worker.names.register("leader", worker.spawn(), { wait: true });
  await says(page, "#name-rows", "leader web-10");
  await says(page, "#evict-dialog", `if ${former.pid} still holds it`);
  await page.getByRole("button", { name: "Evict", exact: true }).click();
  await says(
    page,
    "#said",
    `leader was not evicted: The name "leader" is held by ${pid}. The holder has changed.`,
  );
  expect(worker.names.whereis("leader")?.pid).toBe(pid);
  await page.getByRole("button", { name: "Evict leader" }).click();
  await page.getByRole("button", { name: "Evict", exact: true }).click();
  await says(page, "#said", "leader was evicted.");
  expect(worker.names.whereis("leader")).toBeUndefined();
});

test("the live page warns that evicting a singleton's name stops its job", async () => {
  const handed: unknown[] = [];
  const long = "j".repeat(250);
  worker.singleton("crawler", (role) => {
    handed.push(role.handed);
    return { stop: () => "state" };
  });
  worker.singleton(long, () => ({}));
  worker.singletons("feed", () => ({}), { keys: () => ["acme"] });
  await web.names.register("plain", web.spawn());
  web.groups.join("singleton:plain", web.spawn());
  const page = await open();
  await says(page, "#name-count", /^4$/);
  const warning = /holds it\. This name belongs to a singleton\. Its job stops, and loses its handed state/;
  for (const [name, words] of [
    ["plain", /That process keeps running(?!.*singleton)/],
    ["jjj", warning],
    ["feed:acme", warning],
    ["crawler", warning],
  ] as const) {
    await page.keyboard.press("Escape");
    await page.getByRole("searchbox").fill(name);
    await page.getByRole("button", { name: `Evict ${name}` }).click();
    await says(page, "#evict-dialog", words);
  }
  await page.getByRole("button", { name: "Evict", exact: true }).click();
  await eventually(() => handed.length === 2);
  expect(handed).toEqual([undefined, undefined]);
});

test("the live page's timeline tells an eviction from a release", async () => {
  const holder = worker.spawn();
  await worker.names.register("leader", holder);
  const page = await open();
  await page.getByRole("button", { name: "Evict leader" }).click();
  await page.getByRole("button", { name: "Evict", exact: true }).click();
  await says(page, "#timeline", /^· leader \(AP\) is free because it was evicted/);
  await worker.names.register("leader", holder);
  await worker.names.unregister("leader");
  const story = /^· leader \(AP\) is free because it was released .* again .* it was evicted/;
  await says(page, "#timeline", story);
  await page.reload();
  await says(page, "#timeline", story);
});

test("the live page's timeline shows an eviction by another server", async () => {
  await using other = await startService(worker, { port: 0 });
  const page = await open();
  for (const holder of [web, worker]) {
    const name = `on-${holder.name}`;
    await holder.names.register(name, holder.spawn());
    await holder.settled();
    const headers = { authorization: `Bearer ${other.token}` };
    expect((await fetch(`${other.url}/v1/names/${name}`, { method: "DELETE", headers })).status).toBe(200);
    await says(page, "#timeline", `${name} (AP) is free because it was evicted`);
  }
});

test("the live page calls the strict name of a schedule by the schedule's name", async () => {
  const page = await open();
  await says(page, "#status-text", /^Live/);
  web.schedule("<b>report</b>", { everyMs: 3_600_000 }, () => {}, { store: memoryObjects() });
  await says(page, "#strict-rows", /^<b>report<\/b> \(schedule\) web-1/);
  await says(page, "#timeline", "<b>report</b> (schedule) (CP) granted to web-1");
  expect(await textOf(page, "main")).not.toContain("rollcall.schedule");
});

test("open metadata on the live page uses the width of its row", async () => {
  const holder = web.spawn();
  const meta = { lines: numbered(20, (index) => `line ${index} ${"word ".repeat(30)}`) };
  await web.names.register("sensor", holder, { meta });
  await web.strictNames.register("ledger", holder, { meta });
  const page = await open();
  for (const { viewport } of [DESKTOP, PHONE]) {
    await page.setViewportSize(viewport);
    for (const row of [page.locator("#name-rows tr"), page.locator("#strict-rows tr")]) {
      await row.locator("summary").click();
      const full = await row.locator("pre", { hasText: "line 19" }).boundingBox();
      expect(full?.width).toBeCloseTo((await row.boundingBox())?.width ?? 0, 0);
      await row.locator("summary").click();
    }
  }
});

test("each list of the live page shows the exact match first", async () => {
  const holder = web.spawn();
  const names = ["leader", ...numbered(250, (index) => `game:${index}:leader`)];
  await Promise.all(names.map((name) => web.names.register(name, holder)));
  await Promise.all(names.slice(0, 3).map((name) => web.strictNames.register(name, holder)));
  for (const name of names.slice(0, 70)) web.groups.join(name, holder);
  for (const name of names.slice(0, 3)) web.serve(defineService(name, { calls: { ping: () => 1 } }));
  web.groups.join("crowd", holder);
  for (let count = 0; count < 101; count += 1) worker.groups.join("crowd", worker.spawn());
  const page = await open();
  await says(page, "#group-rows", /^crowd 102/);
  await page.locator("#group-rows summary").first().click();
  await page.getByLabel("Filter the members").fill("web-1");
  await says(page, ".members", /^web-1@/);
  await page.getByRole("searchbox").fill("leader");
  for (const list of ["#name-rows", "#strict-rows", "#group-rows", "#service-rows"])
    await says(page, list, /^leader .* game:0:leader /);
});

test("the live page finds the exact key of a state that the store lists late", async () => {
  web.host(Cart, { store: memoryObjects() });
  for (const key of [...numbered(60, (index) => `ann ${index}`), "ann"]) await web.object(Cart, key).add();
  expect((await web.states("cart").list({ prefix: "ann", limit: 50 })).keys).not.toContain("ann");
  const page = await open();
  await page.locator("#object-rows summary").click();
  await page.getByText("Keys and states").click();
  await page.getByLabel("Keys that start with").fill("ann");
  await page.keyboard.press("Enter");
  await says(page, ".keys", /^ann ann \d/);
});

test("open metadata on the live page keeps its focus and scrolling through updates", async () => {
  const holder = web.spawn();
  const metaAt = (tick: number) => ({ tick, lines: numbered(80, (index) => `line ${index}`) });
  await web.names.register("sensor", holder, { meta: metaAt(0) });
  web.groups.join("sensors", holder, { meta: metaAt(0) });
  const page = await open();
  await page.locator("#group-rows summary").click();
  const [name, member] = [page.locator("#name-rows .meta"), page.locator(".members .meta")];
  let tick = 0;
  for (const cell of [name, member]) {
    await cell.locator("summary").click();
    await cell.locator("pre", { hasText: "line 79" }).evaluate((full) => full.scrollTo(0, 300));
    tick += 1;
    await web.names.update("sensor", () => metaAt(tick));
    web.groups.update("sensors", holder, () => metaAt(tick));
    // These push the open rows beyond the limits of their lists, or move them.
    await Promise.all(
      numbered(200, (index) => `a${tick}:${index}`).map((each) => web.names.register(each, holder)),
    );
    for (const group of numbered(60, (index) => `a${index}`)) web.groups.join(group, web.spawn());
    await says(page, "#name-count", `${200 * tick + 1}`);
    await says(page, "#group-rows", new RegExp(`^a0 ${tick} `));
    await cell.locator("pre", { hasText: `"tick": ${tick}` }).waitFor();
    expect(await hasFocus(cell.locator("summary"))).toBe(true);
    expect(await cell.locator("pre").evaluate((full) => full.scrollTop)).toBe(300);
  }
  await web.names.update("sensor", () => "short");
  await says(page, "#name-rows pre", '"short"');
});

test("the live page gives the time since its last contact, and says when a token is missing", async () => {
  await using withoutTokens = await startService(web, { port: 0, tokens: false });
  await using proxy = await TcpProxy.start(withoutTokens.port);
  const page = await open(`http://127.0.0.1:${proxy.port}/`);
  await holdTime(page, Date.now());
  await says(page, "#headline", "Both nodes are reachable");
  await says(page, "#ready-text", /^Ready$/);
  const laterMs = Date.now() + 8 * 60_000;
  await setTime(page, laterMs);
  // Only a ping can end the silence of a quiet cluster.
  await says(page, "#status-text", /^Live/);
  proxy.cut();
  await says(page, "#status-text", "Reconnecting");
  await says(page, "#ready-text", "Readiness unknown");
  await setTime(page, laterMs + 3_000);
  expect(await textOf(page, "#stale")).toBe(
    "The server of this page does not answer. The last contact was 3 s ago.",
  );
  proxy.redirect(service.port);
  proxy.heal();
  await says(page, "#token-why", "This page needs a token");
  await says(page, "#stale", "The server of this page needs a token. The last contact was 3 s ago.");
  await giveToken(page, `${service.token}`);
  await says(page, "#status-text", /^Live/);
});

test("the live page asks again for a token that no request can carry", async () => {
  const page = await open(`${service.url}/`);
  for (const token of [`“${service.token}”`, `${service.token}\u200b`, "two words", "x".repeat(20_000)]) {
    await says(page, "#token-why", "This page needs a token");
    await giveToken(page, token);
    await says(page, "#token-why", "This is not a token.");
    expect(await page.locator("#token-dialog").isVisible()).toBe(true);
    await page.reload();
  }
  await says(page, "#token-why", "This page needs a token");
  await page.goto(`${service.url}/#token=${"x".repeat(20_000)}`);
  await says(page, "#token-why", "This is not a token.");
  await page.evaluate(`sessionStorage.setItem("rollcall.token", "“stored”")`);
  await page.reload();
  await says(page, "#status-text", "Token needed");
  await giveToken(page, `${service.token}`);
  await says(page, "#status-text", /^Live/);
});

test("each panel of the live page fits a phone, and closes with Escape", async () => {
  const long = "W".repeat(150);
  const holder = web.spawn();
  await web.names.register(long, holder, { meta: long });
  web.groups.join(long, holder, { meta: long });
  web.serve(defineService(long, { calls: { [long]: () => 1 } }));
  web.host(Cart, { store: memoryObjects() });
  await web.object(Cart, long).add();
  const page = await open();
  const expectToFit = async (panel: Locator): Promise<void> => {
    const fit = await panel.evaluate((element) => {
      const { left, right } = element.getBoundingClientRect();
      return { isOnScreen: left >= 0 && right <= 390, overflow: element.scrollWidth - element.clientWidth };
    });
    expect(fit, String(panel)).toEqual({ isOnScreen: true, overflow: 0 });
  };
  await says(page, "#ready-text", /^Ready$/);
  // Each row opens inside the one before it.
  for (const rows of [
    ["#ready"],
    ["#inspect"],
    ["#name-rows details"],
    ["#group-rows details", ".members details"],
    ["#service-rows details"],
    ["#object-rows details", ".states details", ".keys details"],
    ["#node-list details"],
  ]) {
    const panels = rows.map((where) => page.locator(where).first());
    for (const panel of panels) {
      await panel.locator("> summary").tap();
      const body = panel.locator("> :not(summary)");
      await body.filter({ hasText: /\S/, hasNotText: /Asking|Reading/ }).waitFor();
      await expectToFit(body);
    }
    for (const panel of panels.reverse()) {
      expect(await panel.getAttribute("open")).toBe("");
      await page.keyboard.press("Escape");
      expect([await panel.getAttribute("open"), await hasFocus(panel.locator("> summary"))]).toEqual([
        null,
        true,
      ]);
    }
  }
  for (const button of ["#token-open", ".evict"]) {
    await page.locator(button).tap();
    await expectToFit(page.locator("dialog[open]"));
    await page.keyboard.press("Escape");
    await eventually(async () => (await page.locator("dialog[open]").count()) === 0);
  }
  expect(web.names.count()).toBe(1);
});
