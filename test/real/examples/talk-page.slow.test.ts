import type { Browser, BrowserContextOptions } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { openBrowser } from "../../support/browser/chromium.ts";
import { Talk } from "../../support/examples/talk.ts";
import {
  expectAllVisitorsSee,
  PAGE_TIMEOUT,
  PageErrors,
  TalkVisitor,
} from "../../support/examples/talk-visitor.ts";
import { freePort } from "../../support/network/free-port.ts";

/** A host name for this machine that no node accepts as its origin. */
const ALIAS = "talk.example";
const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true };

let talk: Talk;
let browser: Browser;
const problems = new PageErrors();

beforeAll(async () => {
  talk = await Talk.start(["--port", `${await freePort(3)}`, "--bus-port", `${await freePort()}`]);
  browser = await openBrowser(`--host-resolver-rules=MAP ${ALIAS} 127.0.0.1`);
});

afterAll(async () => {
  await browser?.close();
  expect(await talk.end()).toBe(130);
  expect(talk.output).not.toContain("was killed");
});

/** Removes all visitors, so that the next test starts without any. */
afterEach(async () => {
  await Promise.all(browser.contexts().map((context) => context.close()));
});

async function visit(node: string, name: string, options: BrowserContextOptions = {}): Promise<TalkVisitor> {
  const visitor = await TalkVisitor.open(browser, talk.node(node).url, { ...options, problems });
  await visitor.connectedTo(node);
  await visitor.rename(name);
  return visitor;
}

test("the conference talk demo page strips invisible characters from visitor names", async () => {
  const ann = await visit("talk-1", "Ann", PHONE);
  const bob = await visit("talk-2", "Bob");
  await bob.rename("W".repeat(24));
  await ann.page.getByText("WWWW").first().waitFor(PAGE_TIMEOUT);
  const overflow = "document.documentElement.scrollWidth - document.documentElement.clientWidth";
  expect(await ann.page.evaluate(overflow)).toBe(0);

  await bob.rename("\u202eeve\u200b (uoy)");
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "eve (uoy) talk-2"]);
  expect(await bob.page.getByLabel("Your name").inputValue()).toBe("eve (uoy)");
  await bob.rename("\u200b\u200d");
  await bob.hint("This name is not allowed. It must have visible characters.");
  expect(await bob.page.getByLabel("Your name").inputValue()).toBe("eve (uoy)");
  expect(await ann.page.locator("#people bdi").allInnerTexts()).toEqual(["Ann", "eve (uoy)"]);

  // The last of many quick renames takes effect, even though they exceed the rate limit.
  for (let each = 0; each < 9; each += 1) await bob.rename(`Bob ${each}`);
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "Bob 8 talk-2"]);
});

test("the conference talk demo shows a visitor's latest rating across two open tabs", async () => {
  const ann = await visit("talk-1", "Ann");
  const again = await ann.copy(talk.node("talk-3").url);
  await again.connectedTo("talk-3");
  // The latest rating counts, from either tab, and whether it is higher or lower than before.
  for (const [tab, rating] of [
    [ann, 2],
    [again, 9],
    [ann, 3],
  ] as const) {
    await tab.rate(rating);
    for (const each of [ann, again]) await each.seesAverage(`${rating}.0`);
  }
  const late = await visit("talk-2", "Late");
  await late.seesAverage("3.0");
});

test("the conference talk demo keeps a visitor who follows the footer to another node", async () => {
  const ann = await visit("talk-1", "Ann & Ümit #1", PHONE);
  const bob = await visit("talk-3", "Bob");
  const id = await ann.page.locator("#people li", { hasText: "(you)" }).getAttribute("data-id");
  // On the way back, the storage of talk-1 has an older rating.
  for (const [node, rating] of [
    ["talk-2", 8],
    ["talk-1", 3],
  ] as const) {
    await ann.rate(rating);
    await ann.page.getByRole("link", { name: node }).click();
    await ann.page.waitForURL(talk.node(node).url);
    await ann.connectedTo(node);
    await expectAllVisitorsSee([ann, bob], [`Ann & Ümit #1 ${node}`, "Bob talk-3"]);
    await bob.seesAverage(`${rating}.0`);
    expect(await ann.page.locator("#people li", { hasText: "(you)" }).getAttribute("data-id")).toBe(id);
  }
});

test("the conference talk demo page notifies a visitor who exceeds the emoji rate limit", async () => {
  const ann = await visit("talk-1", "Ann");
  const cheering = `for (let each = 0; each < 60; each += 1) document.querySelector("#emoji button").click()`;
  await ann.page.evaluate(cheering);
  await ann.hint("Not sent, because that was too many at once.");
});

test("the conference talk demo page has enough contrast in light and dark mode", async () => {
  const ann = await visit("talk-1", "Ann");
  await expectAllVisitorsSee([ann], ["Ann talk-1"]);
  await ann.seesNode("talk-2", "reachable");
  for (const colorScheme of ["light", "dark"] as const) {
    await ann.page.emulateMedia({ colorScheme });
    const contrasts = (await ann.page.evaluate(CONTRASTS)) as Record<string, number>;
    expect(Object.keys(contrasts)).toEqual(["face", "name", "emoji", "node"]);
    expect(contrasts["face"]).toBeGreaterThanOrEqual(4.5);
    for (const contrast of Object.values(contrasts)) expect(contrast).toBeGreaterThanOrEqual(3);
  }
});

/**
 * Computes WCAG 2 contrast ratios: the lowest for letters on avatars of any hue, and those of control borders against
 * their background.
 */
const CONTRASTS = `(() => {
  const light = (color) => {
    const parts = color.match(/[\\d.]+/g).slice(0, 3).map((part) => part / 255);
    const [red, green, blue] = parts.map((part) => part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4);
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  const contrast = (...colors) => {
    const [dark, bright] = colors.map(light).sort((left, right) => left - right);
    return (bright + 0.05) / (dark + 0.05);
  };
  const style = (of) => getComputedStyle(typeof of === "string" ? document.querySelector(of) : of);
  const face = document.querySelector(".face");
  const faces = Array.from({ length: 360 }, (_each, hue) => {
    face.style.setProperty("--hue", hue);
    return contrast(style(face).backgroundColor, style(face).color);
  });
  const card = style(".card").backgroundColor;
  return {
    face: Math.min(...faces),
    name: contrast(style("#name").borderTopColor, card),
    emoji: contrast(style("#emoji button").borderTopColor, card),
    node: contrast(style("#nodes a[data-state=reachable]").borderTopColor, style("body").backgroundColor),
  };
})()`;

test("the conference talk demo page shows an explanation when the servers refuse its origin", async () => {
  const { url } = talk.node("talk-1");
  const ann = await TalkVisitor.open(browser, url.replace("127.0.0.1", ALIAS));
  const { origin, port } = new URL(url);
  const known = `${origin} or http://localhost:${port}`;
  await ann.status("lost", `talk-1 refused this page: open ${known} instead of http://${ALIAS}:${port}`);
});

test("the conference talk demo page fails over to another node when its node is killed", async () => {
  const ann = await visit("talk-1", "Ann");
  const bob = await visit("talk-2", "Bob", PHONE);
  const cid = await visit("talk-3", "Cid", { colorScheme: "dark" });
  const all = [ann, bob, cid];
  await expectAllVisitorsSee(all, ["Ann talk-1", "Bob talk-2", "Cid talk-3"]);
  await bob.seesNode("talk-2", "here");
  for (const other of ["talk-1", "talk-3"]) await bob.seesNode(other, "reachable");

  // In a live region, screen readers would announce the average whenever any visitor moves a slider.
  const live = `document.querySelector("#average").closest("output, [aria-live], [role=status]")`;
  expect(await ann.page.evaluate(live)).toBeNull();
  await ann.rate(8);
  for (const each of all) await each.seesAverage("8.0");
  await bob.rate(5);
  for (const each of all) await each.seesAverage("6.5");
  await ann.cheer("👏");
  await bob.seesEmoji("👏");
  await cid.cheer("🤯");
  await ann.seesEmoji("🤯");

  process.kill(talk.node("talk-2").pid, "SIGKILL");
  await bob.hasShownStatus("talk-2 is gone, moving on …");
  await bob.connectedTo("talk-3");
  expect(bob.page.url()).toBe(`${talk.node("talk-3").url}/`);
  await bob.page.reload();
  await bob.connectedTo("talk-3");
  await expectAllVisitorsSee(all, ["Ann talk-1", "Bob talk-3", "Cid talk-3"]);
  for (const each of all) await each.seesAverage("6.5");
  for (const each of all) await each.seesNode("talk-2", "gone");
  await bob.seesNode("talk-3", "here");
  expect(await bob.page.locator("#nodes [aria-current]").allInnerTexts()).toEqual([
    expect.stringContaining("talk-3"),
  ]);
  await bob.rate(10);
  for (const each of all) await each.seesAverage("9.0");

  // Restarts the node by hand, with the command that the example printed.
  const [, command = ""] =
    /talk-2 is gone\. .* To restart it, run npm run example:pubsub -- (.*)/.exec(talk.output) ?? [];
  await using back = await Talk.start(command.split(" "));
  expect(back.output).toContain("The node has joined the others.");
  for (const each of all) await each.seesNode("talk-2", "reachable");
  const dan = await TalkVisitor.open(browser, back.node("talk-2").url, { problems });
  await dan.connectedTo("talk-2");
  await dan.rename("Dan");
  await expectAllVisitorsSee([...all, dan], ["Ann talk-1", "Bob talk-3", "Cid talk-3", "Dan talk-2"]);
  await cid.close();
  await expectAllVisitorsSee([ann, bob], ["Ann talk-1", "Bob talk-3", "Dan talk-2"]);
  await dan.close();
  expect(await back.end()).toBe(130);
  await ann.seesNode("talk-2", "gone");
  expect(problems.all).toEqual([]);
});
