import { describe, expect, test } from "vitest";
import { SessionInbox } from "../../../../src/addons/http/sessions/inbox.ts";
import { ByteBudget } from "../../../../src/kernel/memory/byte-budget.ts";

const LIMITS = { inboxEvents: 3, inboxBytes: 1_000, essentialEvents: 5 };

function eventsAfter(inbox: SessionInbox, after: number): readonly unknown[] {
  return inbox.takeAfter(after).map(({ text }) => JSON.parse(text));
}

describe("HTTP session inboxes", () => {
  test("an HTTP session's inbox redelivers events until they are acknowledged", () => {
    const inbox = new SessionInbox(LIMITS);
    inbox.push("message", { message: "a" }, "droppable");
    inbox.push("message", { message: "b" }, "droppable");
    const both = [
      { id: 1, kind: "message", message: "a" },
      { id: 2, kind: "message", message: "b" },
    ];
    expect(eventsAfter(inbox, 0)).toEqual(both);
    expect(eventsAfter(inbox, 0)).toEqual(both);
    expect(eventsAfter(inbox, 1)).toEqual(both.slice(1));
    expect(eventsAfter(inbox, 2)).toEqual([]);
  });

  test("an HTTP session's inbox drops acknowledged events", () => {
    const inbox = new SessionInbox(LIMITS);
    inbox.push("message", {}, "droppable");
    inbox.push("message", {}, "droppable");
    inbox.acknowledge(1);
    expect(eventsAfter(inbox, 0)).toMatchObject([{ id: 2 }]);
    inbox.acknowledge(99);
    expect(inbox.waiting).toBe(0);
    inbox.push("message", {}, "droppable");
    expect(eventsAfter(inbox, 2)).toMatchObject([{ id: 3 }]);
  });

  test("a full inbox drops messages, and the next delivered message reports how many", () => {
    const inbox = new SessionInbox(LIMITS);
    for (const message of ["a", "b", "c", "d", "e"]) inbox.push("message", { message }, "droppable", 0);
    expect(eventsAfter(inbox, 0)).toMatchObject([{ message: "a" }, { message: "b" }, { message: "c" }]);
    inbox.push("message", { message: "f" }, "droppable", 10);
    expect(eventsAfter(inbox, 3)).toEqual([{ id: 4, kind: "message", message: "f", missed: 12 }]);
    inbox.push("message", { message: "g" }, "droppable");
    expect(eventsAfter(inbox, 4)).toEqual([{ id: 5, kind: "message", message: "g" }]);
  });

  test("a full inbox evicts already delivered events, oldest first", () => {
    const inbox = new SessionInbox(LIMITS);
    for (const message of ["a", "b", "c"]) inbox.push("message", { message }, "droppable");
    inbox.takeAfter(0);
    inbox.push("message", { message: "d" }, "droppable");
    expect(eventsAfter(inbox, 0)).toMatchObject([{ id: 2 }, { id: 3 }, { id: 4 }]);
  });

  test("an HTTP session's inbox limits the total size of its events in bytes", () => {
    const inbox = new SessionInbox(LIMITS);
    expect(inbox.push("message", { message: "x".repeat(900) }, "droppable")).toBe(true);
    expect(inbox.push("message", { message: "x".repeat(900) }, "droppable")).toBe(false);
    inbox.takeAfter(0);
    expect(inbox.push("message", { message: "y".repeat(900) }, "droppable")).toBe(true);
    expect(eventsAfter(inbox, 0)).toMatchObject([{ id: 2, missed: 1 }]);
  });

  test("an HTTP session's inbox refuses even high-priority events beyond its hard limit", () => {
    const inbox = new SessionInbox(LIMITS);
    const pushed = Array.from({ length: 7 }, () => inbox.push("down", {}, "essential"));
    expect(pushed).toEqual([true, true, true, true, true, false, false]);
  });

  test("an HTTP session's inbox handles the acknowledgement of about 300,000 events at once", () => {
    const inbox = new SessionInbox({ ...LIMITS, essentialEvents: 300_000 });
    for (let count = 0; count < 300_000; count += 1) inbox.push("down", {}, "essential");
    inbox.acknowledge(299_999);
    expect(eventsAfter(inbox, 0)).toEqual([{ id: 300_000, kind: "down" }]);
  });

  test("a full session inbox still accepts the notification of a lost lease", () => {
    const inbox = new SessionInbox(LIMITS);
    for (let count = 0; count < 10; count += 1) inbox.push("message", {}, "droppable");
    expect(inbox.push("leaseLost", { name: "x" }, "essential")).toBe(true);
    expect(eventsAfter(inbox, 3)).toEqual([{ id: 4, kind: "leaseLost", name: "x", missed: 7 }]);
  });

  test("an HTTP session's inbox stops counting an event as pending once it is delivered", () => {
    const inbox = new SessionInbox(LIMITS);
    inbox.push("message", {}, "droppable");
    expect(inbox.waiting).toBe(1);
    inbox.takeAfter(0);
    expect(inbox.waiting).toBe(0);
    expect(inbox.deliveredId).toBe(1);
  });
});

test("a session inbox is limited to its fair share once the shared memory budget is used up", () => {
  const shared = { budget: new ByteBudget("totalInboxBytes", 1_000), shareBytes: 100 };
  const [stalled, other] = [new SessionInbox(LIMITS, shared), new SessionInbox(LIMITS, shared)];
  const push = (inbox: SessionInbox, length: number) =>
    inbox.push("message", { message: "x".repeat(length) }, "droppable");
  expect([push(stalled, 950), push(other, 500), push(other, 10)]).toEqual([true, false, true]);
  expect(other.fullLimit).toBe("totalInboxBytes");
  stalled.close();
  expect(push(other, 500)).toBe(true);
  other.takeAfter(0);
  expect(shared.budget.used).toBe(0);
});
