import { setTimeout as sleep } from "node:timers/promises";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { partsOf } from "../../../../src/api/running-node.ts";
import { type Service, startService } from "../../../../src/http.ts";
import {
  type ClusterNode,
  defineObject,
  defineService,
  embeddedBus,
  type Key,
  memoryObjects,
  startNode,
} from "../../../../src/index.ts";
import { memoryLeases } from "../../../../src/testing.ts";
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
import { rollcallInProcess } from "../../../support/cli/in-process.ts";
import { eventually } from "../../../support/eventually.ts";
import { HTML_NAME, LivePageFixture } from "../../../support/http/live-page-fixture.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { LONG_TTL_MS } from "../../../support/strict/ttl.ts";

let browser: Browser;

beforeAll(async () => {
  browser = await openBrowser();
});

afterAll(async () => {
  await browser?.close();
});

/** The names of the nodes that the page lists in this state. */
async function nodesThatAre(page: Page, state: string): Promise<readonly string[]> {
  return page.locator(`#node-list [data-state=${state}] bdi`).allInnerTexts();
}

async function fits(page: Page): Promise<boolean> {
  return page.evaluate("document.documentElement.scrollWidth <= document.documentElement.clientWidth");
}

test("the live page shows a cluster that uses only the registry, with its traffic", async () => {
  const port = await freePort();
  const leases = memoryLeases({ ttlMs: LONG_TTL_MS });
  const start = (name: string) =>
    startNode({ cluster: "registry", name, bus: embeddedBus({ port }), leases });
  await using web = await start("web");
  await using gateway = await start("gateway");
  await using service = await startService(web, { port: 0 });
  const { page, problems } = await visit(browser, service.pageUrl, PHONE);
  await page.locator("#empty").waitFor();
  await says(page, "#empty dl", /^Names .*names\.register.* Groups .*groups\.join/);
  expect(await fits(page)).toBe(true);
  const device = gateway.spawn(() => "ok");
  await gateway.strictNames.register("leader", device, { wait: true });
  await page.locator("#empty").waitFor({ state: "hidden" });
  await gateway.names.register("device:1", device);
  for (const member of [device, gateway.spawn(() => {})]) gateway.groups.join("site", member);
  await web.call({ strictName: "leader" }, "ping");
  await gateway.multicall({ group: "site" }, "ping");
  await expect(web.call({ name: "missing" }, "ping")).rejects.toThrow();
  gateway.send({ name: "device:1" }, "hello");
  gateway.groups.publish("site", "hello");
  await says(
    page,
    "main",
    /^Calls 4 .*Errors 1 .*Messages 2 .*Names AP 1 .*device:1 gateway.* Strict names CP 1 .*leader gateway.* Groups/,
  );
  expect(problems).toEqual([]);
  await page.context().close();
});

describe("the live page during a partition", () => {
  let fixture: LivePageFixture;
  let visits: Readonly<Record<"desktop" | "phone" | "dark", Visit>>;

  beforeAll(async () => {
    fixture = await LivePageFixture.start();
    const { pageUrl } = fixture.service;
    visits = {
      desktop: await visit(browser, pageUrl, { ...DESKTOP, colorScheme: "light" }),
      phone: await visit(browser, pageUrl, { ...PHONE, colorScheme: "dark" }),
      dark: await visit(browser, pageUrl, { ...DESKTOP, colorScheme: "dark" }),
    };
  });

  afterAll(async () => {
    for (const { page } of Object.values(visits ?? {})) await page.context().close();
    await fixture?.stop();
  });

  const everywhere = async (where: string, text: string | RegExp): Promise<void> => {
    for (const { page } of Object.values(visits)) await says(page, where, text);
  };
  const expectToFit = async (): Promise<void> => {
    for (const { page } of Object.values(visits)) expect(await fits(page)).toBe(true);
  };

  test("the live page shows the reachable nodes and the owner of each registered name", async () => {
    await everywhere("#headline", "All 5 nodes are reachable");
    await everywhere("#status-text", /^Live/);
    await everywhere("#ready-text", "Ready");
    const { page } = visits.desktop;
    expect(await nodesThatAre(page, "self")).toEqual(["oslo"]);
    expect(await nodesThatAre(page, "up")).toEqual(["cairo", "delhi", "lima", "perth"]);
    await says(page, "#name-count", /^16$/);
    await says(page, "#strict-count", /^2$/);
    expect(await textOf(page, "#member-count")).toBe("21 memberships");
    await page.getByRole("searchbox").fill("ledger");
    await says(page, "#strict-names-note", "1 strict name of 2");
    expect(await textOf(page, "#strict-rows tr")).toMatch(/^ledger perth\S+ for [\d.]+ s \d+$/);
    await page.getByRole("searchbox").fill("");
    await says(page, "#strict-rows", "scheduler oslo");
    await expectToFit();
  });

  test("the live page escapes markup and invisible characters in names", async () => {
    const { page } = visits.desktop;
    await says(page, "#name-rows", HTML_NAME);
    await says(page, "#name-rows", "pay\\u{202e}gnillib\\u{202c}/\\u{200b}due");
    expect(await page.locator("main img").count()).toBe(0);
    expect(await page.title()).toBe("Rollcall");
    const row = page.locator("#name-rows tr", { hasText: "<img" });
    await row.locator("summary").click();
    const opened = await row.locator("pre").innerText();
    expect(opened).toContain("<script>");
    expect(opened.length).toBeGreaterThan(10_000);
    await row.locator("summary").click();
  });

  test("the live page shows a partition while it lasts", async () => {
    fixture.split();
    await everywhere("#headline", /^\d of 5 nodes (is|are) reachable/);
    await everywhere("#headline", "3 of 5 nodes are reachable");
    const billing = fixture.node("cairo").spawn();
    await eventually(() => fixture.node("cairo").names.whereis("billing") === undefined);
    await fixture.node("cairo").names.register("billing", billing);
    const { page } = visits.desktop;
    await everywhere(
      "#details",
      /^delhi and perth stopped answering \d+ s ago\. \d+ names and 9 memberships removed\.$/,
    );
    expect(await nodesThatAre(page, "down")).toEqual(["delhi", "perth"]);
    expect(await page.locator("#nodes .node.down").count()).toBe(2);
    expect(await page.locator("#links line").count()).toBe(2);
    await says(page, "#timeline", "billing failed over from delhi to cairo");
    await says(page, "#timeline", /names of perth removed/);
    const taken = await fixture
      .node("oslo")
      .strictNames.register("ledger", fixture.node("oslo").spawn(), { wait: true });
    await says(page, "#timeline", `ledger failed over from perth to oslo, token ${taken.token}`);
    await expectToFit();
  });

  test("the live page shows earlier events to a browser that opens it late", async () => {
    const late = await visit(browser, fixture.service.pageUrl, DESKTOP);
    await says(late.page, "#headline", "3 of 5 nodes are reachable");
    await says(late.page, "#details", /delhi and perth stopped answering .* and 9 memberships removed/);
    await says(late.page, "#timeline", "billing failed over from delhi to cairo");
    expect(late.problems).toEqual([]);
    await late.page.context().close();
  });

  test("the live page shows a healed partition, and how each name clash was resolved", async () => {
    fixture.heal();
    await everywhere("#headline", "All 5 nodes are reachable again");
    await everywhere("#clash-rows", /billing.*delhi keeps it, cairo loses it/);
    await everywhere("#details", /delhi and perth were away for \d+ s\. 1 name clash settled\./);
    const { page } = visits.desktop;
    await says(page, "#name-count", "16");
    expect(await nodesThatAre(page, "up")).toEqual(["cairo", "delhi", "lima", "perth"]);
    await expectToFit();
  });

  test("the live page's timeline can be paused and filtered", async () => {
    const { page } = visits.desktop;
    await page.getByRole("button", { name: "Hold" }).click();
    await fixture.node("lima").names.register("late", fixture.node("lima").spawn());
    await says(page, "#name-rows", "late");
    expect(await textOf(page, "#timeline")).not.toContain("late");
    await page.getByRole("button", { name: "Continue" }).click();
    await says(page, "#timeline", "late (AP) registered by lima");
    await page.getByLabel("Which events").selectOption("Nodes");
    await says(
      page,
      "#timeline",
      /^((?!registered|removed|Clash).)*Node perth is up((?!registered|removed|Clash).)*$/,
    );
  });

  test("the live page shows where objects and singletons run, and which fail to start", async () => {
    const { page } = visits.desktop;
    expect(await page.locator("#object-card, #singleton-card").filter({ visible: true }).count()).toBe(0);
    expect(await page.locator("#empty").isVisible()).toBe(false);
    const Room = defineObject("room", {
      state: (key: Key) => {
        if (key === "cellar") throw new Error(`${HTML_NAME} is flooded`);
        return { guests: 0 };
      },
      calls: { enter: (self) => (self.state.guests += 1) },
    });
    const [cairo, lima] = [fixture.node("cairo"), fixture.node("lima")];
    lima.host(Room);
    lima.singleton("clock", () => ({}));
    await eventually(() => cairo.groups.count("objects:room") === 1);
    await cairo.object(Room, "attic").enter();
    await expect(cairo.object(Room, "cellar").enter()).rejects.toThrow("flooded");
    await says(page, "#object-rows", /^room AP 1 object on lima · in memory/);
    await page.locator("#object-rows summary").click();
    await says(page, "#object-rows", /lima 1 object, \d shards?/);
    await says(page, "#object-rows", `cellar could not start (1 time): ${HTML_NAME} is flooded`);
    await says(page, "#singleton-rows", "clock AP runs on lima");
    cairo.singleton("clock", () => ({}));
    await says(page, "#singleton-rows", "runs on lima · standing by: cairo");
    await expectToFit();
  });

  test("the live page logs no browser errors, and contacts no other host", () => {
    for (const { problems } of Object.values(visits)) expect(problems).toEqual([]);
  });
});

describe("the live page's table rows", () => {
  const READ = "read-token-of-the-test";
  const ADMIN = "admin-token-of-the-test";
  const store = memoryObjects();
  const Cart = defineObject("cart", {
    state: () => ({ items: [] as string[] }),
    calls: {
      add: (self, item: string) => self.state.items.push(item),
      checkout: () => sleep(750),
      redeem: () => {
        throw Object.assign(new Error("expired"), { code: "EXPIRED" });
      },
    },
  });
  let busPort: number;
  let web: ClusterNode;
  let worker: ClusterNode;
  let old: ClusterNode;
  let service: Service;
  let page: Page;
  let problems: readonly string[];

  beforeAll(async () => {
    busPort = await freePort();
    const leases = memoryLeases({ ttlMs: LONG_TTL_MS });
    const start = (name: string) =>
      startNode({ cluster: "shop", name, bus: embeddedBus({ port: busPort }), leases });
    web = await start("web");
    [worker, old] = await Promise.all([start("worker"), start("old")]);
    // Like a node that is still starting, it now answers that there is no such process.
    partsOf(old).inbox.reporter = undefined;
    for (const node of [web, worker]) node.host(Cart, { store });
    await eventually(() => [web, worker].every((node) => node.groups.count("objects:cart") === 2));
    for (let key = 0; key < 60; key += 1) await web.object(Cart, `user-${key}`).add("tea");
    await web.object(Cart, HTML_NAME).add(HTML_NAME);
    await web.object(Cart, ["eu", "a/b"]).add("rice");
    await web.object(Cart, "user-1").checkout();
    await expect(web.object(Cart, "user-1").redeem()).rejects.toThrow("expired");
    const tokens = [
      { scope: "read", token: READ },
      { scope: "admin", token: ADMIN },
    ] as const;
    service = await startService(web, { port: 0, tokens });
    ({ problems, page } = await visit(browser, `${service.url}/`, PHONE));
    await says(page, "#status-text", "Token needed");
    await giveToken(page, READ);
  });

  afterAll(async () => {
    await page?.context().close();
    await service?.close();
    await Promise.all([old, worker].map((node) => node?.stop()));
    await web?.stop();
  });

  const row = (list: string, text: string) => page.locator(`${list} summary`, { hasText: text }).first();

  test("the live page shows which method of an object type is slow, across all hosts", async () => {
    expect([web, worker].map((node) => node.stats().objects.active > 0)).toEqual([true, true]);
    await row("#object-rows", "cart").click();
    await says(page, ".methods tbody", /^checkout 1 0 [\d.]+ m?s ≤ /);
    await says(page, ".methods tbody", / add 62 0 /);
    await says(page, ".methods tbody", / redeem EXPIRED 1 1 1 /);
    await says(page, "#object-rows", "Counted on 2 hosts");
    expect(await fits(page)).toBe(true);
  });

  test("the live page shows object keys and states only to an admin, as plain text", async () => {
    await row("#object-rows", "Keys and states").click();
    await says(page, ".states", "need an admin token");
    await giveToken(page, ADMIN);
    await row("#object-rows", "Keys and states").click();
    await says(page, ".states", /\d\d keys so far/);
    await page.getByRole("button", { name: "More keys" }).click();
    await says(page, ".states", /62 keys$/);
    await row(".keys", "<img").click();
    await says(page, ".keys", JSON.stringify(HTML_NAME));
    await row(".keys", '["eu","a/b"]').click();
    await says(page, ".keys", '"rice"');
    expect(await page.locator("main img").count()).toBe(0);
    expect(await fits(page)).toBe(true);
    await page.getByLabel("Keys that start with").fill("user-5");
    await page.keyboard.press("Enter");
    await says(page, ".states", /11 keys$/);
    await giveToken(page, READ);
    await page.locator(".keys").waitFor({ state: "detached" });
  });

  test("the live page shows a service's instances and methods, with their names as plain text", async () => {
    expect(await page.locator("#service-card").isVisible()).toBe(false);
    const Pricing = defineService(`${HTML_NAME}/pricing`, {
      calls: { order: () => Promise.reject(Object.assign(new Error("sold out"), { code: "SOLD_OUT" })) },
      reads: { [HTML_NAME]: () => 3 },
    });
    const instances = [web, worker].map((node) => node.serve(Pricing, { concurrency: 4 }));
    await web.call({ service: Pricing.name }, { call: HTML_NAME });
    await expect(web.service(Pricing).order()).rejects.toThrow("sold out");
    await says(page, "#service-rows", `${Pricing.name} 2 instances on web and worker 2 calls`);
    await row("#service-rows", "pricing").click();
    await says(page, "#service-rows", `${HTML_NAME} read 1 0 `);
    await says(page, "#service-rows", "order call SOLD_OUT 1 1 1 ");
    await says(page, "#service-rows", "Counted on 2 nodes");
    expect(await page.locator("main img").count()).toBe(0);
    expect(await textOf(page, "#group-rows")).not.toContain("services:");
    expect(await fits(page)).toBe(true);
    await Promise.all(instances.map((instance) => instance.close()));
    await page.locator("#service-card").waitFor({ state: "hidden" });
  });

  test("an expanded row of the live page keeps keyboard focus when rows are reordered", async () => {
    for (const group of ["large", "large", HTML_NAME])
      worker.groups.join(group, worker.spawn(), { meta: "<b>tea</b>" });
    await says(page, "#group-rows", /^large 2 .*<img/);
    await row("#group-rows", "<img").press("Enter");
    await says(page, "#group-rows .members", /^worker@\w+\/\w+ "<b>tea<\/b>"$/);
    for (const node of [web, old]) node.groups.join(HTML_NAME, node.spawn());
    await says(page, "#group-rows", /^<img.* old@.* web@.* worker@.* 3 members large 2/);
    await page.keyboard.press("Space");
    await page.locator(".members").waitFor({ state: "detached" });
  });

  test("the live page shows the load of nodes that run no HTTP service", async () => {
    const busy = worker.spawn(() => new Promise(() => {}));
    for (let sent = 0; sent < 8; sent += 1) worker.send(busy, sent);
    await row("#node-list", "worker").click();
    await says(page, "#node-list", /CPU \d+ % of a core.* Heap [\d.]+ MiB of .* In mailboxes 7 /);
    busy.exit();
    await row("#node-list", "old").click();
    await says(page, "#node-list", "not available. The node is still starting");
    old.host(Cart, { store });
    await says(page, "#object-rows", "Calls on old: not available");
    expect(await fits(page)).toBe(true);
  });

  test("the live page shows another node's strict names, and the nodes that did not list theirs", async () => {
    expect(await textOf(page, "#strict-count")).toBe("0");
    worker.singleton("billing", () => ({}), { strict: true });
    await says(page, "#strict-count", /^1$/);
    await says(page, "#strict-rows", /^billing worker\S+ for [\d.]+ s \d+$/);
    await says(page, "#strict-coverage", "No current list from old (still starting).");
  });

  test("the live page has a toggle that shows internal groups and command-line nodes", async () => {
    const variables = { ROLLCALL_CLUSTER: "shop", ROLLCALL_BUS_PORT: String(busPort) };
    expect((await rollcallInProcess(["nodes"], variables)).stdout).toContain("worker");
    await eventually(() => web.nodes().length === 3);
    await web.names.register("after", web.spawn());
    await says(page, "#timeline", "after (AP) registered");
    expect(await textOf(page, "main")).not.toMatch(/rollcall-cli-|objects:cart|singleton:billing/);
    expect(await textOf(page, "#groups-note")).toBe("2 groups (2 internal hidden)");
    await page.getByLabel("Show internal").check();
    await says(page, "#group-rows", /objects:cart.*singleton:billing/);
    await says(page, "#node-list", "rollcall-cli-");
    await says(page, "#timeline", "Node rollcall-cli-");
    expect(problems).toEqual([]);
  });

  test("a family is one row on the live page, in top and in doctor", async () => {
    await page.getByLabel("Show internal").uncheck();
    const keys = Array.from({ length: 30 }, (_, index) => `tenant-${index + 10}`);
    const start = ({ key }: { key: string }): undefined => {
      if (key < "tenant-17") throw new Error("No feed");
    };
    await worker.singletons("feed", start, { keys }).refresh();
    await says(
      page,
      "#singleton-rows",
      /^feed AP 30 jobs · 23 on worker 7 failing, such as (tenant-1\d: No feed. ){5}/,
    );
    await says(page, "#names-note", "Only a search lists the 23 jobs");
    for (const list of ["#name-rows", "#group-rows", "#singleton-rows"])
      expect(await textOf(page, list)).not.toMatch(/feed:|:feed/);
    expect(await fits(page)).toBe(true);
    await page.fill("#search", "tenant-39");
    await says(page, "#name-rows", "feed:tenant-39");

    const variables = { ROLLCALL_CLUSTER: "shop", ROLLCALL_BUS_PORT: String(busPort) };
    const top = await rollcallInProcess(["top", "--once"], variables);
    expect(top.stdout).toMatch(/feed +30 +7 +23 on worker +tenant-10, /);
    const doctor = await rollcallInProcess(["doctor"], variables);
    expect(doctor.stdout.match(/.*tenant-.*/g)).toEqual([expect.stringContaining("7 of 30 jobs")]);

    const headers = { authorization: `Bearer ${ADMIN}` };
    const ask = (path: string) => fetch(service.url + path, { headers });
    expect(await (await ask("/v1/singletons")).json()).toMatchObject({
      families: [{ name: "feed", jobs: 30 }],
    });
    const metrics = await (await ask("/metrics")).text();
    expect(metrics).toContain("group_members");
    expect(metrics).not.toContain("tenant-");
  });
});
