import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { type Service, startService } from "../../../../src/http.ts";
import { type ClusterNode, embeddedBus, startNode } from "../../../../src/index.ts";
import { createPartitionableBus, type PartitionableBus } from "../../../../tools/demo/partitionable-bus.ts";
import { openBrowser } from "../../../support/browser/chromium.ts";
import { DESKTOP, says, textOf, visit } from "../../../support/browser/page-visit.ts";
import { freePort } from "../../../support/network/free-port.ts";

const failureDetection = {
  heartbeatMs: 200,
  suspectAfterMs: 800,
  deadAfterMs: 2_500,
  disconnectGraceMs: 400,
};
/** The page merges updates that come in a burst, unless many others lie between them. So the updates take turns in many scopes. */
const SCOPES = Array.from({ length: 15 }, (_, index) => `s${index}`);

let browser: Browser;
let webBus: PartitionableBus;
let web: ClusterNode;
let worker: ClusterNode;
let service: Service;
let page: Page;
let problems: readonly string[];

beforeAll(async () => {
  browser = await openBrowser();
});

afterAll(async () => {
  await browser?.close();
});

beforeEach(async () => {
  const port = await freePort();
  webBus = createPartitionableBus(embeddedBus({ port }));
  web = await startNode({ cluster: "page", name: "web", bus: webBus, failureDetection });
  worker = await startNode({ cluster: "page", name: "worker", bus: embeddedBus({ port }), failureDetection });
  service = await startService(web, { port: 0, scopes: SCOPES });
  ({ page, problems } = await visit(browser, service.pageUrl, DESKTOP));
  await says(page, "#status-text", /^Live/);
});

afterEach(async () => {
  await page.context().close();
  await service.close();
  webBus.blockNodes([]);
  await Promise.all([worker.stop(), web.stop()]);
  expect(problems).toEqual([]);
});

/** Makes as many entries as an update of `leader` in each second of this time would. */
async function updateFor(minutes: number): Promise<void> {
  const scopes = await Promise.all(SCOPES.map((scope) => web.scope(scope)));
  for (const { names } of scopes)
    if (names.whereis("leader") === undefined) await names.register("leader", web.spawn());
  for (let second = 0; second < 60 * minutes; second += 1)
    await scopes[second % scopes.length]?.names.update("leader", () => ({ minutes, second }));
}

/** Cuts off the worker, which holds `leader`, and takes the name over. */
async function failOver(): Promise<void> {
  await worker.names.register("leader", worker.spawn());
  await says(page, "#name-rows", "leader worker");
  webBus.blockNodes(["worker"]);
  await says(page, "#timeline", "Node worker stopped answering");
  await web.names.register("leader", web.spawn(), { wait: true });
}

test("a search of the live page's timeline has the latest change of holder on top", async () => {
  await updateFor(5);
  await failOver();
  await updateFor(1);
  await page.getByRole("searchbox").fill("leader");
  await says(page, "#timeline", /^→ leader failed over from worker to web.* is free .* registered by worker/);
  await web.names.register("vice-leader", web.spawn());
  await says(page, "#timeline", /^\+ vice-leader .* leader failed over/);
  await page.getByLabel("Which events").selectOption("Metadata updates");
  await says(page, "#timeline", /^· leader has new metadata/);
  await says(page, "#timeline-note", /^Showing the latest 120 of \d+ entries/);
});

test("updates do not push lost nodes and failovers out of the live page's timeline", async () => {
  await failOver();
  await updateFor(9);
  const expectBoth = async (): Promise<void> => {
    await says(page, "#timeline-note", "Only the latest events of each kind are kept.");
    await page.getByLabel("Which events").selectOption("Nodes");
    await says(page, "#timeline", /^✕ Node worker stopped answering/);
    await page.getByLabel("Which events").selectOption("Failovers and moves");
    await says(page, "#timeline", /^→ leader failed over from worker to web/);
    expect(await textOf(page, "#timeline-note")).not.toContain("skipped");
  };
  await expectBoth();
  await page.reload();
  await expectBoth();
});
