import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { TalkPage } from "../../../support/examples/talk-page.ts";

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

/** Runs the page's pending timers, without answering its requests. */
function runTimers(): void {
  vi.advanceTimersByTime(3_000);
}

test("a visitor's actions during a pending channel join are sent once the join succeeds", async () => {
  using page = await TalkPage.open();
  const join = await page.says("phx_join");
  page.actions.rate(9);
  page.actions.rename("Ann");
  runTimers();
  page.welcome(join, { name: join[4]["name"] });
  const rename = await page.says("rename");
  expect(rename[4]).toEqual({ name: "Ann" });
  expect((await page.says("rate"))[4]).toEqual({ rating: 9 });
  page.answer(rename, "ok", { value: "Ann" });
  expect([page.shown, page.remembered]).toMatchObject([{ name: "Ann" }, { name: "Ann", rating: 9 }]);
});

test("the example page does not resend values that it already sent in the join request", async () => {
  using page = await TalkPage.open();
  const join = await page.says("phx_join");
  page.welcome(join, { name: "Fig 1" });
  runTimers();
  expect([page.said, page.shown?.name]).toEqual([[], "Fig 1"]);
});

test("a visitor's actions during a failover go along to the next node's page", async () => {
  using page = await TalkPage.open();
  const first = await page.says("phx_join");
  page.welcome(first, { name: "Fig 1" });
  page.disconnect();
  page.actions.rate(3);
  const second = await page.says("phx_join");
  expect(second[4]).toMatchObject({ name: "Fig 1", rating: 3 });
  page.actions.rename("Ann");
  page.welcome(second, { name: "Fig 1" });
  expect(page.moves.map(decodeURIComponent)).toEqual([expect.stringContaining('"name":"Ann","rating":3')]);
});

test("the example page resends unacknowledged changes when it rejoins after a channel crash", async () => {
  using page = await TalkPage.open();
  const join = await page.says("phx_join");
  page.welcome(join, { name: "Fig 1" });
  page.actions.rename("Ann");
  await page.says("rename");
  page.fail(join);
  const again = await page.says("phx_join");
  expect(again[4]).toMatchObject({ name: "Ann" });
  page.welcome(again, { name: "Ann" });
  runTimers();
  expect([page.said, page.shown?.name]).toEqual([[], "Ann"]);
});

test("a late rejection of a visitor's old name does not revert their newer name", async () => {
  using page = await TalkPage.open();
  page.welcome(await page.says("phx_join"), { name: "Fig 1" });
  page.actions.rename("\u200b");
  page.actions.rename("Ann");
  const [unseen, ann] = [await page.says("rename"), await page.says("rename")];
  page.answer(unseen, "error", { message: "input.name is invalid: visible characters" });
  expect(page.remembered.name).toBe("Ann");
  page.answer(ann, "ok", { value: "Ann" });
  expect([page.shown?.name, page.remembered.name, page.hints]).toEqual(["Ann", "Ann", []]);
});

test("a refused visitor name reverts to the last name that the server accepted", async () => {
  using page = await TalkPage.open();
  page.welcome(await page.says("phx_join"), { name: "Fig 1" });
  page.actions.rename("Ann");
  page.actions.rename("\u200b");
  const [ann, unseen] = [await page.says("rename"), await page.says("rename")];
  page.answer(ann, "ok", { value: "Ann" });
  page.answer(unseen, "error", { message: "input.name is invalid: visible characters" });
  expect([page.shown?.name, page.remembered.name]).toEqual(["Ann", "Ann"]);
  expect(page.hints).toEqual(["This name is not allowed. It must have visible characters."]);
});

test("the server's correction of an invalid visitor name does not overwrite a newer name", async () => {
  using page = await TalkPage.open();
  const join = await page.says("phx_join");
  page.actions.rename("Ann");
  page.welcome(join, { name: "Guest", problem: "visible characters" });
  expect((await page.says("rename"))[4]).toMatchObject({ name: "Ann" });
});
