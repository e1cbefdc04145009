import { expect, test } from "vitest";
import { Journal, type Session } from "../../../../src/addons/socket-io/journal.ts";

/** Sets up a journal with one session in the rooms "a" and "b", whose client has received the event at `first`. */
function setUp() {
  const journal = new Journal("here");
  const session: Session = {
    namespace: "/",
    sid: "sid",
    pid: "pid",
    start: 0,
    startedAtMs: 0,
    rooms: new Map(),
    floor: 0,
    inherited: { base: undefined, entries: [] },
    state: "parked",
    expiresAtMs: 0,
  };
  for (const room of [undefined, "a", "b"]) journal.join(session, room);
  let seq = 0;
  const emit = (line: string, rooms: string[] = [], except: string[] = []): string =>
    journal.record(["/", rooms, except], "sender", ++seq, line, seq) ?? "";
  const missed = (offset: string) => journal.missed(session, offset)?.map(({ line }) => line);
  const inherit = (...lines: string[]): void => {
    const entries = lines.map((line) => journal.append(`there.${line}`, "", 0, line, 0));
    session.inherited = { base: "there.0", entries };
  };
  return { journal, session, emit, missed, inherit };
}

test("Socket.IO session recovery replays missed events once and in order", () => {
  const { emit, missed } = setUp();
  const first = emit("first");
  emit("b", ["b"]);
  emit("both", ["a", "b"]);
  emit("excepted", ["a"], ["b"]);
  emit("elsewhere", ["c"]);
  emit("all");
  expect(missed(first)).toEqual(["b", "both", "all"]);
});

test("Socket.IO session recovery does not replay a room's events from before the client joined it", () => {
  const { emit, journal, missed, session } = setUp();
  journal.join({ ...session, sid: "other", rooms: new Map() }, "c");
  const first = emit("first");
  emit("before", ["c"]);
  journal.join(session, "c");
  emit("after", ["c"]);
  expect(missed(first)).toEqual(["after"]);
});

test.each([
  ["an evicted event", "eviction"],
  ["its departure from a room", "leaving"],
  ["a lost event", "loss"],
])(
  "Socket.IO session recovery fails if the event history since the offset is incomplete: %s",
  (_label, cause) => {
    const { emit, journal, missed, session } = setUp();
    const first = emit("first");
    emit("second", ["a"]);
    if (cause === "eviction") journal.evict(3, Infinity);
    else if (cause === "leaving") journal.leave(session, "a");
    else journal.markLoss();
    const third = emit("third");
    emit("fourth");
    expect([missed(first), missed(third)]).toEqual([undefined, ["fourth"]]);
  },
);

test("an idle Socket.IO client can recover its session after its last event was evicted", () => {
  const { emit, journal, missed } = setUp();
  const first = emit("first", ["a"]);
  emit("excepted", ["c"], ["a"]);
  journal.evict(Infinity, 0);
  expect([missed(first), journal.bytes]).toEqual([[], 0]);
});

test("Socket.IO session recovery does not replay an event twice after the session moves to another node", () => {
  const { emit, inherit, missed, session } = setUp();
  emit("1");
  emit("2");
  inherit("1");
  session.cut = { sender: 1 };
  expect([missed("there.0"), missed("there.1"), missed("there.2")]).toEqual([["1", "2"], ["2"], undefined]);
});

test.each([
  ["this server", "own"],
  ["its previous server", "inherited"],
])("a Socket.IO client cannot recover from the same offset twice (events from %s)", (_label, kind) => {
  const { emit, inherit, journal, missed, session } = setUp();
  inherit("1");
  const last = kind === "own" ? emit("2") : "there.1";
  expect(journal.replay(session, "there.0")?.at(-1)?.offset).toBe(last);
  emit("3");
  expect([missed("there.0"), missed(last)]).toEqual([undefined, ["3"]]);
});

test("a truncated Socket.IO event history reports the earliest offset from which it is complete", () => {
  const { emit, journal, session } = setUp();
  emit("b1", ["b"]);
  const base = emit("a1", ["a"]);
  emit("b2", ["b"]);
  emit("a2", ["a"]);
  emit("a3", ["a"]);
  expect(journal.history(session, 0, 2)).toMatchObject({
    base,
    entries: [{ line: "b2" }, { line: "a2" }, { line: "a3" }],
  });
});
