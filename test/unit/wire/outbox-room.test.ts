import { expect, test } from "vitest";
import { makeNodeId } from "../../../src/kernel/ids.ts";
import { OutboxRoom } from "../../../src/wire/outbox-room.ts";
import { Shells } from "../../support/clusters/shells.ts";

const [A, B] = [makeNodeId("a", "1"), makeNodeId("b", "1")];
const LIMIT = 1_000;

/** A full outbox. */
function setUp() {
  const shells = new Shells("room");
  const outbox = { bytes: LIMIT, stuck: new Set<string>() };
  const room = new OutboxRoom(shells.clock, LIMIT, {
    queuedBytes: () => outbox.bytes,
    silentBytes: () => 0,
    admits: (bytes, to) => outbox.bytes + bytes <= LIMIT && !outbox.stuck.has(to),
  });
  const shrinkTo = (bytes: number): Promise<void> => {
    outbox.bytes = bytes;
    room.shrunk();
    return shells.run(1);
  };
  const served: string[] = [];
  return { outbox, room, served, shells, shrinkTo };
}

test("backlogs that each fill the outbox take turns", async () => {
  const { outbox, room, served, shrinkTo } = setUp();
  const send = async (name: string): Promise<void> => {
    for (let batches = 0; batches < 2; ) {
      await room.wait(A);
      if (outbox.bytes === LIMIT) continue;
      outbox.bytes = LIMIT;
      batches += 1;
      served.push(name);
    }
  };
  for (const name of "xyz") void send(name);
  for (let round = 0; round < 6; round += 1) await shrinkTo(0);
  expect(served.join("")).toBe("xyzxyz");
});

test("a node without room holds up only its own waiters", async () => {
  const { outbox, room, served, shrinkTo } = setUp();
  outbox.stuck.add(A);
  for (const node of [A, B, B]) void room.wait(node).then(() => served.push(node));
  await shrinkTo(0);
  expect(served).toEqual([B, B]);
});

test("a waiter that is refused again waits until the outbox shrinks", async () => {
  const { room, served, shrinkTo } = setUp();
  void room.wait(A).then(() => room.wait(A).then(() => served.push("again")));
  await shrinkTo(0);
  expect(served).toEqual([]);
  await shrinkTo(0);
  expect(served).toEqual(["again"]);
});

test("states of one turn leave half of the outbox free, and keep their order", async () => {
  const { room, served, shrinkTo } = setUp();
  await shrinkTo(0);
  for (const name of "vwxyz") {
    const waiting = room.take(A, 300, () => true);
    void (waiting?.then(() => served.push(name)) ?? served.push(name));
  }
  expect(served.join("")).toBe("vw");
  await shrinkTo(600);
  expect(served.join("")).toBe("vw");
  await shrinkTo(0);
  expect(served.join("")).toMatch(/^vwxy/);
});

test("a state waits only while it is wanted, and a backlog for 250 ms", async () => {
  const { room, served, shells } = setUp();
  let isWanted = true;
  void room.take(A, 1, () => isWanted)?.then(() => served.push("state"));
  void room.wait(A).then(() => served.push("backlog"));
  await shells.run(250);
  expect(served).toEqual(["backlog"]);
  isWanted = false;
  await shells.run(250);
  expect(served).toEqual(["backlog", "state"]);
});
