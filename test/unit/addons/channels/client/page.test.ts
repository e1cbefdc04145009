import { getEventListeners } from "node:events";
import { expect, test, vi } from "vitest";
import type { ConnectOptions } from "../../../../../src/channels-client.ts";
import { ScriptedPolling } from "./scripted-polling.ts";
import { advance, failure, scripted } from "./scripted-server.ts";

const ignore = () => {};

/** Like a browser's targets, and unlike those of Node.js, it runs capturing listeners first, in a phase of their own. */
class PageTarget extends EventTarget {
  readonly capturing = new EventTarget();

  override addEventListener(...[type, listener, options]: Parameters<EventTarget["addEventListener"]>): void {
    super.addEventListener.call(Object(options).capture ? this.capturing : this, type, listener);
  }

  override removeEventListener(
    ...[type, listener, options]: Parameters<EventTarget["removeEventListener"]>
  ): void {
    super.removeEventListener.call(Object(options).capture ? this.capturing : this, type, listener);
  }

  override dispatchEvent(event: Event): boolean {
    this.capturing.dispatchEvent(event);
    return super.dispatchEvent(event);
  }
}

function inPage(options?: ConnectOptions) {
  const fixture = scripted(options);
  const page = { window: new PageTarget(), document: new PageTarget() };
  vi.stubGlobal("window", page.window);
  vi.stubGlobal("document", page.document);
  const room = fixture.client.channel("a");
  const fire = (target: keyof typeof page, type: string) => page[target].dispatchEvent(new Event(type));
  const listeners = () =>
    getEventListeners(page.window.capturing, "online").length +
    getEventListeners(page.document.capturing, "resume").length;
  return { ...fixture, page, room, fire, listeners, unsubscribe: room.subscribe(ignore) };
}

const WAKE_UPS = [
  ["window", "online"],
  ["window", "pageshow"],
  ["document", "visibilitychange"],
  ["document", "resume"],
] as const;

test.each(WAKE_UPS)(
  "the browser client replaces a dead connection when the page wakes up (%s event %s)",
  async (target, type) => {
    const { accept, fire, room, sockets } = inPage();
    const dead = await accept();
    fire(target, type);
    void failure(room.push("say", {}));
    await advance(3_500);
    expect(sockets).toHaveLength(2);
    expect([dead.sent("say").length, (await accept()).sent("say").length]).toEqual([0, 1]);
  },
);

test.each(WAKE_UPS)(
  "the browser client skips its reconnect delay when the page wakes up (%s event %s)",
  async (target, type) => {
    const { accept, fire, sockets } = inPage();
    (await accept()).close();
    fire(target, type);
    await Promise.resolve();
    expect(sockets).toHaveLength(2);
  },
);

test("the browser client keeps a connection that answers after a network change, even slowly", async () => {
  const { accept, fire, room, sockets } = inPage();
  const socket = await accept();
  fire("window", "online");
  void failure(room.push("say", {}));
  await advance(2_000);
  socket.push("said");
  await advance(2_000);
  socket.reply(socket.control[1]);
  await advance(5_000);
  expect([sockets.length, room.get().status, socket.sent("say").length]).toEqual([1, "live", 1]);
});

test("the browser client keeps a WebSocket that is still connecting when the page becomes visible", async () => {
  const { attempt, fire, sockets } = inPage();
  await attempt();
  fire("document", "visibilitychange");
  await advance(1);
  expect(sockets.map(({ readyState }) => readyState)).toEqual([0]);
});

test("the browser client closes its connection when the page is left, and reconnects when it returns", async () => {
  const { accept, fire, room } = inPage();
  const socket = await accept();
  fire("window", "pagehide");
  expect([socket.readyState, room.get().status]).toEqual([3, "stale"]);
  fire("window", "pageshow");
  await accept();
  expect(room.get().status).toBe("live");
});

/** Leaves a page that pushes in its own listeners. Like a browser, it runs microtasks before the next event. */
async function leave({ fire, page, room }: ReturnType<typeof inPage>, events: readonly string[]) {
  Object.assign(page.document, { visibilityState: "visible" });
  for (const type of events)
    page.window.addEventListener(type, () => void failure(room.push("say", { type })));
  for (const type of events) {
    if (type === "visibilitychange") {
      Object.assign(page.document, { visibilityState: "hidden" });
      fire("document", type);
    }
    fire("window", type);
    await new Promise((resolve) => process.nextTick(resolve));
  }
}

test.each([
  ["pagehide", "visibilitychange"],
  ["visibilitychange", "pagehide"],
])(
  "the browser client still sends events pushed while the page unloads (%s fires before %s)",
  async (...events) => {
    const fixture = inPage();
    const socket = await fixture.accept();
    await leave(fixture, events);
    expect(socket.sent("say").map(({ payload }) => payload["type"])).toEqual(events);
    expect(socket.readyState).toBe(3);
  },
);

test("the browser client closes its connection after a pagehide without a visibilitychange", async () => {
  const fixture = inPage();
  const socket = await fixture.accept();
  await leave(fixture, ["pagehide"]);
  await advance(0);
  expect([socket.sent("say").length, socket.readyState]).toEqual([1, 3]);
});

test("when the user leaves the page, a long-polling client sends its last events and channel leaves in one keepalive request", async () => {
  vi.stubGlobal("WebSocket", undefined);
  const fixture = inPage({ transport: undefined });
  const server = new ScriptedPolling(fixture.fetch);
  await advance(100);
  // Chromium fails the running poll when it navigates.
  let failPoll = ignore;
  fixture.fetch.mockReturnValueOnce(new Promise((_, reject) => (failPoll = reject)));
  server.broadcast("a", "said", {});
  await advance(0);
  failPoll();
  await leave(fixture, ["pagehide", "visibilitychange"]);
  expect(server.batches.at(-1)?.map((frame) => frame[3])).toEqual(["say", "say", "phx_leave"]);
  expect(fixture.fetch.mock.lastCall?.[1].keepalive).toBe(true);
});

test("a closed browser client leaves no listener on the page", async () => {
  const { accept, client, listeners } = inPage();
  await accept();
  expect(listeners()).toBe(2);
  client.close();
  expect([listeners(), vi.getTimerCount()]).toEqual([0, 0]);
});

test("a browser client without topics releases its socket, timers and listeners until it is used again", async () => {
  const { accept, client, listeners, room, unsubscribe } = inPage();
  const socket = await accept();
  unsubscribe();
  await advance(5_900);
  const again = room.subscribe(ignore);
  await advance(1_000);
  expect(socket.readyState).toBe(1);
  again();
  await advance(6_000);
  expect([socket.readyState, listeners(), vi.getTimerCount()]).toEqual([3, 0, 0]);
  expect(client.connection.get().status).toBe("idle");
  room.subscribe(ignore);
  await accept();
  expect(client.connection.get().status).toBe("connected");
});
