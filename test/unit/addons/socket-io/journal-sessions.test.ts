import { expect, test } from "vitest";
import { packArchive, unpackArchive } from "../../../../src/addons/socket-io/archive.ts";
import { EVERYBODY, Journal, type Member } from "../../../../src/addons/socket-io/journal.ts";

const memberOf = (sid: string): Member => ({
  namespace: "/",
  sid,
  rooms: new Map(),
  left: [],
  inherited: [],
  cut: {},
});

/** Sets up a journal for many sessions. Each is in the room of its id, and has had one event there. */
function setUp() {
  const journal = new Journal<Member>("here");
  let seq = 0;
  const emit = (line: string, rooms: string[], except: string[] = [], skipped?: Set<string>): string =>
    journal.record(
      { namespace: "/", rooms, except },
      { sender: "sender", seq: ++seq, line, atMs: seq },
      skipped,
    ) ?? "";
  const open = (sid: string, ...rooms: string[]) => {
    const session = memberOf(sid);
    for (const room of [EVERYBODY, sid, ...rooms] as const) journal.join(session, room, 0);
    return { session, offset: emit("welcome", [sid]) };
  };
  return { journal, emit, open };
}

test("Socket.IO session recovery does not replay a broadcast to clients that were excluded from it", () => {
  const { emit, journal, open } = setUp();
  const clients = ["excepted", "skipped", "other"].map((sid) => open(sid));
  emit("without except", [], [], new Set(["skipped"]));
  emit("with except", [], ["excepted"], new Set(["skipped"]));
  const missed = clients.map(({ offset, session }) =>
    journal.missed(session, offset)?.map(({ line }) => line),
  );
  expect(missed).toEqual([["without except"], [], ["without except", "with except"]]);
});

test("a busy Socket.IO session keeps its missed events when it changes servers together with 4,000 idle sessions", () => {
  const { emit, journal, open } = setUp();
  const quiet = Array.from({ length: 4_000 }, (_, index) => open(`quiet ${index}`));
  const busy = open("busy", "feed");
  const lines = Array.from({ length: 300 }, (_, index) => `${index}`);
  for (const line of lines) emit(line, ["feed"]);
  const histories = [...quiet, busy].map(({ session }) => journal.partsOf(session));
  // The budget holds each event once, and no more.
  const [, moved] = unpackArchive(packArchive(histories, journal.bytes), 0);
  const session = { ...memberOf("busy"), inherited: moved.at(-1) ?? [] };
  expect(new Journal("there").missed(session, busy.offset)?.map(({ line }) => line)).toEqual(lines);
});
