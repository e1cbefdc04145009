import { once } from "node:events";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { type ClusterNode, natsBus, startNode } from "../../../../src/index.ts";
import { openBrowser } from "../../../support/browser/chromium.ts";
import { giveToken, holdTime, PHONE, says, setTime, visit } from "../../../support/browser/page-visit.ts";
import { eventually } from "../../../support/eventually.ts";
import { ServiceProcess } from "../../../support/http/service-process.ts";
import { makeCertificates } from "../../../support/servers/certificates.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { Nginx } from "../../../support/servers/nginx.ts";

/** Only the test's browser knows this name, as one for loopback. */
const HOST = "ops.example";
const ADMIN = "admin-token-of-the-test";

const started: AsyncDisposable[] = [];
let worker: ClusterNode;
let server: ServiceProcess;
let page: Page;
let problems: readonly string[];

function own<T extends AsyncDisposable>(part: T): T {
  started.unshift(part);
  return part;
}

beforeAll(async () => {
  const nats = own(await NatsServer.start());
  worker = own(await startNode({ cluster: "ops", name: "worker", bus: natsBus({ servers: nats.url }) }));
  const env = { NATS_URL: nats.url, ROLLCALL_CLUSTER: "ops", ROLLCALL_TOKEN: ADMIN };
  server = own(await ServiceProcess.start({ env, flags: ["--allow-host", HOST] }));
  const nginx = own(
    await Nginx.start("docs/http.md", (recipe, { directory, port }) => {
      makeCertificates(directory, HOST, `DNS:${HOST}`);
      return recipe
        .replace("listen 443", `listen 127.0.0.1:${port}`)
        .replaceAll("/etc/nginx", directory)
        .replace("http://127.0.0.1:4780", new URL(server.url).origin);
    }),
  );
  const browser = own(await openBrowser(`--host-resolver-rules=MAP ${HOST} 127.0.0.1`));
  const url = `https://${HOST}:${nginx.port}/`;
  ({ page, problems } = await visit(browser, url, { ...PHONE, ignoreHTTPSErrors: true }));
  await says(page, "#status-text", "Token needed");
  await giveToken(page, ADMIN);
});

afterAll(async () => {
  for (const part of started) await part[Symbol.asyncDispose]();
});

test("the live page watches and evicts over NATS, behind the documented TLS proxy", async () => {
  await says(page, "#headline", "Both nodes are reachable");
  await says(page, "#ready-text", /^Ready$/);
  await worker.names.register("jobs/a b", worker.spawn());
  await says(page, "#name-rows", "jobs/a b worker");
  await page.getByRole("button", { name: "Evict jobs/a b" }).click();
  await page.getByRole("button", { name: "Evict", exact: true }).click();
  await says(page, "#said", "jobs/a b was evicted.");
  expect(worker.names.whereis("jobs/a b")).toBeUndefined();
  expect(problems).toEqual([]);
});

test("the documented proxy passes on WebSockets", async () => {
  const socket = new WebSocket(`wss://127.0.0.1:${new URL(page.url()).port}/v1/socket`, "rollcall.v1", {
    headers: { host: HOST, authorization: `Bearer ${ADMIN}` },
    rejectUnauthorized: false,
  });
  onTestFinished(() => socket.terminate());
  const [first] = await once(socket, "message");
  expect(JSON.parse(String(first))).toMatchObject({ welcome: { session: expect.any(String) } });
});

test("the live page warns within seconds when its server is paused, and recovers", async () => {
  let nowMs = Date.now();
  await holdTime(page, nowMs);
  await says(page, "#headline", "Both nodes are reachable");
  await says(page, "#ready-text", /^Ready$/);
  server.signal("SIGSTOP");
  onTestFinished(() => server.signal("SIGCONT"));
  // A ping that was on its way counts as a contact, and takes another step.
  let seen: unknown;
  await eventually(async () => {
    nowMs += 6_000;
    seen = await setTime(page, nowMs, ["#stale", "#status-text", "#ready-text"]);
    return String(seen).includes("does not answer");
  });
  expect(seen).toEqual([
    "The server of this page does not answer. The last contact was 6 s ago.",
    "No answer",
    "Readiness unknown",
  ]);
  server.signal("SIGCONT");
  await says(page, "#status-text", /^Live/);
  await says(page, "#ready-text", /^Ready$/);
  expect(problems).toEqual([]);
});
