import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { defineObject } from "../../../../src/index.ts";
import { openBrowser } from "../../../support/browser/chromium.ts";
import { says, type Visit, visit } from "../../../support/browser/page-visit.ts";
import { eventually } from "../../../support/eventually.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";

const WIDTHS = [420, 800, 1_400];
/** Node names of the maximum display width. */
const NAMES = ["WWWWWWWWWWWWW-1", "WWWWWWWWWWWWW-2", "WWWWWWWWWWWWW-3"] as const;

/** A browser script that returns the text of the elements that overflow the diagram. */
const CUT_OFF = `(() => {
  const { left, right, top, bottom } = document.querySelector("#picture").getBoundingClientRect();
  const isOut = (box) => box.width > 0 && (box.left < left || box.right > right || box.top < top || box.bottom > bottom);
  return [...document.querySelectorAll("#nodes .node > *, #picture .zone")]
    .filter((part) => isOut(part.getBoundingClientRect()))
    .map((part) => part.outerHTML);
})()`;

let browser: Browser;
let fixture: ServiceFixture;

beforeAll(async () => {
  browser = await openBrowser();
  fixture = await ServiceFixture.start();
});

afterAll(async () => {
  await browser?.close();
  await fixture?.[Symbol.asyncDispose]();
});

test("the live page's cluster diagram does not show a stopped node as partitioned", async () => {
  const [first] = await Promise.all(NAMES.map((name) => fixture.serve({}, { name })));
  const last = await fixture.serve({}, { name: "leaving" });
  const visits: Visit[] = [];
  for (const width of WIDTHS)
    visits.push(await visit(browser, `${first?.service.url}/`, { viewport: { width, height: 900 } }));
  const whole = async (headline: string): Promise<void> => {
    for (const { page } of visits) {
      await says(page, "#headline", headline);
      await eventually(async () => (await page.locator("#nodes .node").count()) === 4);
      expect(await page.evaluate(CUT_OFF)).toEqual([]);
    }
  };
  await whole("All 4 nodes are reachable");
  await last.service.close();
  await last.node.stop();
  await whole("All 3 nodes are reachable");
  for (const { problems, page } of visits) {
    expect(await page.locator("#nodes .node.left").count()).toBe(1);
    expect(await page.locator("#links line").count()).toBe(2);
    expect(await page.locator("#rift").getAttribute("d")).toBe("");
    expect(problems).toEqual([]);
  }
});

test("the live page's node list shows the object count of a node without registered names", async () => {
  const { node, service } = await fixture.serve({}, { cluster: "objects", name: "worker" });
  const List = defineObject("list", { state: () => 0, calls: { touch: () => undefined } });
  node.host(List);
  for (const key of ["a", "b"]) await node.object(List, key).touch();
  const { page } = await visit(browser, `${service.url}/`);
  await says(page, "#node-list", /^worker this node · 2 objects$/);
});
