import { expect, test } from "vitest";
import { LocalFeeds } from "../../../../src/addons/socket-io/feeds.ts";
import { EVERYBODY, type Member } from "../../../../src/addons/socket-io/journal.ts";

import { hashNumber } from "../../../../src/kernel/hash.ts";

const EVERY_SOCKET = { namespace: "/", rooms: [], except: [] };
const MOVE_AT_MS = 32_003;
const END_MS = 60_000;
const rooms: Member["rooms"] = new Map([[EVERYBODY, { position: 0, atMs: -Infinity }]]);
const session: Member = { namespace: "/", sid: "sid", rooms, left: [], inherited: [], cut: {} };

const sids = new Set([session.sid]);

const PAYLOADS = {
  numbered: (index: number) => index,
  repeating: (index: number) => hashNumber(index) % 7,
  equal: () => "tick",
};

const allItems = (periodMs: number) => Array.from({ length: END_MS / periodMs }, (_, index) => index);

/**
 * Returns the indexes of the items that a moving client gets, or undefined if it is refused.
 *
 * @param lagMs how long after the old server the new one emits each item
 */
function received(
  payloadOf: (index: number, isOld: boolean) => unknown,
  periodMs: number,
  lagMs: number,
  declared: string[] = [],
): number[] | undefined {
  const timeOf = (index: number, lateMs: number): number => index * periodMs + Math.max(0, lateMs);
  const [old, next] = [new LocalFeeds(Infinity, declared, sids), new LocalFeeds(Infinity, declared, sids)];
  const emit = (feeds: LocalFeeds, index: number, atMs: number) =>
    feeds.record(
      EVERY_SOCKET,
      "item",
      index + 1,
      `["emit",${index + 1},${payloadOf(index, feeds === old)}]`,
      atMs,
    );
  const got: number[] = [];
  let index = 0;
  for (let at = 0; timeOf(at, -lagMs) < MOVE_AT_MS; got.push(at++)) emit(old, at, timeOf(at, -lagMs));
  for (; timeOf(index, lagMs) < MOVE_AT_MS; index += 1) emit(next, index, timeOf(index, lagMs));
  for (const feeds of [old, next]) feeds.evict(MOVE_AT_MS);
  const alignment = next.aligner(old.tailsOf([session], MOVE_AT_MS), 0, index, MOVE_AT_MS)(session, 0);
  if (alignment === undefined) return undefined;
  got.push(...alignment.missed.map(({ id }) => id - 1));
  for (; index * periodMs < END_MS; index += 1)
    if (!emit(next, index, timeOf(index, lagMs))?.has(session.sid)) got.push(index);
  next.evict(3 * END_MS);
  expect(next.bytes).toBe(0);
  return got;
}

test.for([
  [4, 900],
  [100, 6_000],
  [1_000, 25_000],
  [10_000, 4_000],
] as const)("a declared feed stays exact: items every %i ms, %i ms apart", ([periodMs, skewMs]) => {
  for (const lagMs of [skewMs, -skewMs])
    expect(received(PAYLOADS.numbered, periodMs, lagMs, ["item"])).toEqual(allItems(periodMs));
});

test("each server's own io.local ticker does not prevent a move", () => {
  for (const periodMs of [10, 100, 1_000])
    expect(received((index, isOld) => `${isOld}${index}`, periodMs, 0)).toEqual(allItems(periodMs));
  expect(received(PAYLOADS.equal, 20_000, 8_000)).toEqual(allItems(20_000));
  for (const lagMs of [8_000, -8_000]) expect(received(PAYLOADS.numbered, 1_000, lagMs)).toBeDefined();
});

test("an undeclared emit arrives although it equals one of the former server", () => {
  const got = received(PAYLOADS.numbered, 1_000, 1_000);
  expect(got?.filter((index) => index === 32)).toHaveLength(2);
});

test("a server ignores the feeds that only the former server declares", () => {
  const [old, next] = [new LocalFeeds(Infinity, ["item"], sids), new LocalFeeds(Infinity, [], sids)];
  old.record(EVERY_SOCKET, "item", 1, "line", 0);
  expect(next.aligner(old.tailsOf([session], 0), 0, 0, 0)(session, 0)).toEqual({ lastId: 0, missed: [] });
  expect(next.record(EVERY_SOCKET, "item", 1, "line", 0)).toBeUndefined();
});

/** Moves a client among three servers that emit a declared feed in random bursts. Returns how many moves succeeded. */
function checkRandomMoves(seed: number): number {
  let draws = 0;
  const below = (limit: number): number => (hashNumber(seed * 10_000 + draws++) >>> 0) % limit;
  const payloadOf = [PAYLOADS.equal, PAYLOADS.repeating][below(6)] ?? PAYLOADS.numbered;
  const isUnique = payloadOf === PAYLOADS.numbered;
  const maxBurst = seed % 50 === 0 ? 700 : 2 + below(6);
  const servers = [0, 1, 2].map((at) => ({
    feeds: new LocalFeeds(isUnique && below(3) === 0 ? 500 + below(4_000) : Infinity, ["item"], sids),
    next: isUnique && at > 0 ? below(3) : 0,
  }));
  type Server = (typeof servers)[number];
  let [home, nowMs, moves] = [servers[0] as Server, 0, 0];
  const got: number[] = [];
  const emit = (server: Server, count: number): number[] =>
    Array.from({ length: count }, () => server.next++).filter((index) => {
      const line = `["emit",${index + 1},${payloadOf(index)}]`;
      return !server.feeds.record(EVERY_SOCKET, "item", index + 1, line, nowMs)?.has(session.sid);
    });
  got.push(...emit(home, 1));
  for (let round = 0; round < 6; round += 1) {
    nowMs += below(10_000);
    for (const server of servers) {
      server.feeds.evict(nowMs);
      const sent = emit(server, below(maxBurst));
      if (server === home) got.push(...sent);
    }
    const to = servers[(servers.indexOf(home) + 1 + below(2)) % 3] as Server;
    const [sinceId, journal] = [to.next, emit(to, below(3))];
    const alignment = to.feeds.aligner(home.feeds.tailsOf([session], nowMs), 0, sinceId, nowMs)(session, 0);
    if (alignment === undefined) break;
    got.push(...alignment.missed.map(({ id }) => id - 1), ...journal.filter((at) => at >= alignment.lastId));
    [home, moves] = [to, moves + 1];
  }
  if (moves === 6) got.push(...emit(home, got.length + 1));
  expect(got, `seed ${seed}`).toEqual([...got.keys()]);
  return moves;
}

test("random moves with a declared feed are exact or refused", () => {
  const moves = Array.from({ length: 500 }, (_, seed) => checkRandomMoves(seed));
  expect(moves.filter((count) => count === 6).length).toBeGreaterThan(50);
  expect(moves).toContain(0);
});

test("a declared feed prevents a move from a server that does not declare it", () => {
  const feeds = new LocalFeeds(Infinity, ["item"], sids);
  const tails = new LocalFeeds(Infinity, [], sids).tailsOf([session], 0);
  expect(feeds.aligner(tails, 0, 0, 0)(session, 0)).toBeUndefined();
});

test.for([1, Infinity])(
  "a declared feed on one server prevents moves until it is quiet: %d bytes",
  (bytes) => {
    const [one, other] = [new LocalFeeds(bytes, ["item"], sids), new LocalFeeds(bytes, ["item"], sids)];
    one.record(EVERY_SOCKET, "item", 1, "line", 0);
    for (const nowMs of [59_000, 60_000]) {
      one.evict(nowMs);
      for (const [from, to] of [
        [one, other],
        [other, one],
      ] as const)
        expect(to.aligner(from.tailsOf([session], nowMs), 0, 1, nowMs)(session, 0) === undefined).toBe(
          nowMs < 60_000,
        );
    }
  },
);

test("recent io.local emits stay within their byte limit", () => {
  const feeds = new LocalFeeds(10_000, ["item"], sids);
  for (let id = 1; id < 100; id += 1) {
    feeds.record({ ...EVERY_SOCKET, rooms: [id] }, "item", id, "x".repeat(id === 50 ? 20_000 : 100), id);
    expect(feeds.bytes).toBeLessThanOrEqual(10_000);
  }
  expect(feeds.bytes).toBeGreaterThan(0);
});
