import type { Browser } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { openBrowser } from "../../support/browser/chromium.ts";
import { Talk } from "../../support/examples/talk.ts";
import { expectAllVisitorsSee, PageErrors, TalkVisitor } from "../../support/examples/talk-visitor.ts";
import { freePort } from "../../support/network/free-port.ts";
import { HttpOnlyProxy } from "../../support/network/http-only-proxy.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

let browser: Browser;
let nats: NatsServer;
/** The example for visitors whose network blocks WebSockets. Each such test takes down one of its nodes. */
let plain: Talk;

beforeAll(async () => {
  nats = await NatsServer.start();
  browser = await openBrowser();
  plain = await startTalk("plain");
});

afterEach(async () => {
  await Promise.all(browser.contexts().map((context) => context.close()));
});

afterAll(async () => {
  await browser?.close();
  await plain?.end();
  await nats?.[Symbol.asyncDispose]();
});

/** Starts the example in a new cluster on NATS, where a hung node does not take down the bus. */
async function startTalk(cluster: string): Promise<Talk> {
  return Talk.start(["--port", `${await freePort(3)}`, "--cluster", cluster], { NATS_URL: nats.url });
}

test.each([
  ["killed", { tunnels: "refuse", signal: "SIGKILL", own: "talk-1", next: "talk-2" }],
  ["frozen", { tunnels: "hold", signal: "SIGSTOP", own: "talk-2", next: "talk-3" }],
] as const)(
  "the conference talk demo page fails over without WebSockets when its node is %s",
  async (_label, { next, own, signal, tunnels }) => {
    await using network = await HttpOnlyProxy.start(tunnels);
    const problems = new PageErrors();
    const proxy = { server: network.url, bypass: "<-loopback>" };
    const webSockets: string[] = [];
    const ann = await TalkVisitor.openOn(browser, plain.node(own), { proxy, problems, webSockets });
    const bob = await TalkVisitor.openOn(browser, plain.node(next), { problems });
    expect(webSockets).toHaveLength(1);
    expect(network.tunnels).toBeGreaterThan(0);
    expect(network.polls).toBeGreaterThan(0);
    await ann.rename("Ann");
    await bob.rename("Bob");
    await expectAllVisitorsSee([ann, bob], [`Ann ${own}`, `Bob ${next}`]);
    await ann.rate(7);
    await bob.seesAverage("7.0");
    await bob.cheer("😂");
    await ann.seesEmoji("😂");

    const { pid } = plain.node(own);
    process.kill(pid, signal);
    await ann.hasShownStatus(`${own} does not answer, moving on …`);
    await ann.connectedTo(next);
    await expectAllVisitorsSee([ann, bob], [`Ann ${next}`, `Bob ${next}`]);
    // Each address remembers its own fallback, so only the page that was loaded from the next node tried a WebSocket.
    expect(webSockets).toHaveLength(2);
    expect(problems.all).toEqual([]);
    if (signal === "SIGSTOP") process.kill(pid, "SIGCONT");
  },
);

test("the conference talk demo page switches to another node when its node hangs", async () => {
  await using talk = await startTalk("hangs");
  const ann = await TalkVisitor.openOn(browser, talk.node("talk-1"));
  const webSockets: string[] = [];
  const bob = await TalkVisitor.openOn(browser, talk.node("talk-2"), { webSockets });
  await ann.connectedTo("talk-1");
  await bob.connectedTo("talk-2");
  await ann.rename("Ann");
  await bob.rename("Bob");
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "Bob talk-2"]);
  const { pid } = talk.node("talk-2");
  process.kill(pid, "SIGSTOP");
  await bob.hasShownStatus("talk-2 does not answer, moving on …");
  await bob.connectedTo("talk-3");
  // The page did not retry the hung node, which would take longer than the first attempt.
  const { port } = new URL(talk.node("talk-2").url);
  expect(webSockets.filter((url) => new URL(url).port === port)).toHaveLength(1);
  // The visitor's new connection is shown long before the old node is declared dead.
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "Bob talk-3"]);
  await ann.seesNode("talk-2", "gone");
  process.kill(pid, "SIGCONT");
  await ann.seesNode("talk-2", "reachable");
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "Bob talk-3"]);
});

test("the conference talk demo page fails over even if the hung node hosts the embedded bus", async () => {
  const args = ["--port", `${await freePort(3)}`, "--bus-port", `${await freePort()}`];
  // The first node to start hosts the bus.
  await using first = await Talk.start([...args, "--only", "1"]);
  await using second = await Talk.start([...args, "--only", "2"]);
  const ann = await TalkVisitor.openOn(browser, first.node("talk-1"));
  const bob = await TalkVisitor.openOn(browser, second.node("talk-2"));
  await ann.connectedTo("talk-1");
  await bob.connectedTo("talk-2");
  await ann.rename("Ann");
  await bob.rename("Bob");
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "Bob talk-2"]);
  const { pid } = first.node("talk-1");
  process.kill(pid, "SIGSTOP");
  await ann.connectedTo("talk-2");
  await expectAllVisitorsSee([ann, bob], ["Ann talk-2", "Bob talk-2"]);
  await ann.rate(9);
  await bob.seesAverage("9.0");
  process.kill(pid, "SIGCONT");
  await bob.seesNode("talk-1", "reachable");
});

test("the conference talk demo page reports the loss of all nodes, and resumes when one returns", async () => {
  const args = ["--port", `${await freePort(3)}`, "--cluster", "last"];
  const talk = await Talk.start(args, { NATS_URL: nats.url });
  const phone = { viewport: { width: 390, height: 844 }, hasTouch: true };
  const ann = await TalkVisitor.openOn(browser, talk.node("talk-3"), phone);
  await ann.connectedTo("talk-3");
  await ann.rename("Ann");
  for (const name of ["talk-1", "talk-2", "talk-3"]) process.kill(talk.node(name).pid, "SIGKILL");
  await ann.status("lost", "no node answers");
  expect(await ann.page.locator("#nodes [aria-current]").count()).toBe(0);
  await ann.cheer("👏");
  await ann.hint("Not sent, because the page is not connected");
  await talk.says(/is gone\. It was the last/);
  expect(await talk.ended()).toBe(1);
  await using _again = await Talk.start([...args, "--only", "2"], { NATS_URL: nats.url });
  await ann.connectedTo("talk-2");
  await expectAllVisitorsSee([ann], ["Ann talk-2"]);
});
