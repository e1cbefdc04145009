import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { type Served, serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { fakeRealClock } from "../../../../support/clocks/fake-real-clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const frameOf = (event: string, payload: object): string =>
  JSON.stringify(["1", "2", "notes", event, payload]);
const BINARY = new Uint8Array(250_000);
const VALID = frameOf("save", { text: "x".repeat(250_000) });
const INVALID = frameOf("save", { other: "x".repeat(250_000) });
const SMALL = frameOf("save", { text: "" });
const MEGABYTE = 1_000_000;

let shells: Shells;
let served: Served;

beforeEach(async () => {
  shells = new Shells("wasted-frames");
  const node = await shells.start("a");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
  fakeRealClock();
  served = serveWithoutSockets(node);
  served.app.channel("notes", {
    join: () => true,
    accepts: { save: z.object({ text: z.string() }) },
    on: { save() {} },
  });
});

afterEach(() => {
  vi.useRealTimers();
});

async function joinAsGuest() {
  const { connection, transport } = served.connect({ id: "guest" }, true);
  /** Returns how many frames were sent before the connection closed. */
  const send = (frame: string | Uint8Array, times = 1): number => {
    let sent = 0;
    for (; sent < times && !connection.isClosed; sent += 1) connection.receive(frame);
    return sent;
  };
  send(frameOf("phx_join", {}));
  await shells.run(200);
  await vi.advanceTimersByTimeAsync(10);
  transport.take();
  const countOk = (): number => transport.take().filter((frame) => Object(frame[4]).status === "ok").length;
  return { connection, countOk, send, transport };
}

test("a client that keeps sending large binary frames is disconnected after a few, and sooner the second time", async () => {
  const first = await joinAsGuest();
  expect([first.send(BINARY, 50), first.transport.closes]).toEqual([9, ["flooding"]]);
  const again = await joinAsGuest();
  expect([again.send(BINARY, 50), again.transport.holdMs]).toEqual([3, expect.closeTo(4_000, -3)]);
});

test("a client that sends a large invalid frame gets a stricter flood limit for 10 s", async () => {
  const [early, late] = [await joinAsGuest(), await joinAsGuest()];
  for (const { send } of [early, late]) send(INVALID);
  early.send(SMALL, 2_000);
  await vi.advanceTimersByTimeAsync(10_000);
  late.send(SMALL, 2_000);
  expect([early.transport.closes, late.transport.closes]).toEqual([["flooding"], []]);
});

test("one client's large invalid frames do not penalize other clients with the same user id", async () => {
  const before = await joinAsGuest();
  (await joinAsGuest()).send(BINARY, 50);
  for (const { countOk, send, transport } of [before, await joinAsGuest()]) {
    send(VALID);
    send(SMALL, 2_000);
    await vi.advanceTimersByTimeAsync(10_000);
    expect([countOk(), transport.closes]).toEqual([1_070, []]);
  }
});

test("a client's large valid events all succeed, even if every other frame that it sends is invalid", async () => {
  const { countOk, send, transport } = await joinAsGuest();
  for (let pair = 0; pair < 20; pair += 1) for (const frame of [INVALID, VALID]) send(frame);
  await vi.advanceTimersByTimeAsync(1_000);
  expect([countOk(), transport.closes]).toEqual([20, []]);
});

test("the server refuses a large frame that is over the budget without scanning its payload", async () => {
  const { connect, app } = serveWithoutSockets(served.services.node, {
    name: "slow",
    limits: { bytesPerSecond: 100 },
  });
  const { connection } = connect({ id: "ann" }, true);
  const frame = frameOf("save", { numbers: Array(5_000).fill(0) });
  connection.receive(frame);
  const read = vi.spyOn(String.prototype, "charCodeAt");
  connection.receive(frame);
  const characters = read.mock.calls.length;
  read.mockRestore();
  expect(app.stats().refused.rate).toBe(1);
  expect(characters).toBeLessThan(1_000);
});

test("the server limits how much oversized data it reads per user, not per connection", async () => {
  const [first, second] = [await joinAsGuest(), await joinAsGuest()];
  const answers = [first, first, second].map(({ connection }) =>
    connection.budget.takeDiscarded(20 * MEGABYTE),
  );
  expect(answers).toEqual([true, true, false]);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(second.connection.budget.takeDiscarded(MEGABYTE)).toBe(true);
});
