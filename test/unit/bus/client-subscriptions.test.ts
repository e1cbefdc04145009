import { expect, test } from "vitest";
import { ClientSubscriptions } from "../../../src/bus/nats/client-subscriptions.ts";

function setUp() {
  const lines: string[] = [];
  const subscriptions = new ClientSubscriptions((line) => lines.push(line.trim()));
  const sidOf = (subject: string) =>
    Number(lines.findLast((line) => line.startsWith(`SUB ${subject} `))?.split(" ")[2]);
  const repeated = (): string[] => {
    const subjects: string[] = [];
    for (const line of subscriptions.commands()) subjects.push(line.split(" ")[1] ?? "");
    return subjects;
  };
  return { lines, repeated, sidOf, subscriptions };
}

test("a late message does not reach the subscription that has reused its slot", () => {
  const { sidOf, subscriptions } = setUp();
  const got: unknown[] = [];
  const subscribe = (subject: string) =>
    subscriptions.add(subject, (_error, _message, tag) => got.push(tag), { subject });
  const old = subscribe("old");
  old.unsubscribe();
  subscribe("new");
  old.unsubscribe();
  for (const subject of ["old", "new"])
    subscriptions.deliver(sidOf(subject), { subject, data: new Uint8Array(1) });
  expect(got).toEqual([{ subject: "new" }]);
  expect([subscriptions.subjectOf(sidOf("old")), subscriptions.subjectOf(sidOf("new"))]).toEqual([
    undefined,
    "new",
  ]);
  expect([...subscriptions.commands()]).toHaveLength(1);
});

test("denied and forgotten subscriptions are not repeated on a new connection", () => {
  const { repeated, subscriptions } = setUp();
  const [required, optional] = [() => {}, () => {}];
  subscriptions.add("kept", required, undefined);
  const denied = subscriptions.add("denied", required, undefined);
  subscriptions.add("topic", optional, {});
  subscriptions.deny("denied");
  subscriptions.forget(optional);
  expect(repeated()).toEqual(["kept"]);
  expect(denied.isClosed()).toBe(true);
});
