// The bottlenecks are those of deliveries.ts. In `crowd`, Rollcall cannot pass the plain client with copies: it allocates the same
// `ArrayBuffer` for each member, which takes most of the time of both.
import { erlangCrowd } from "../baselines/erlang.ts";
import { type Benchmark, type Contestant, type Part, PLACES, type Place } from "../contest.ts";
import { sendInWindows } from "../load/sending.ts";
import { Arrivals, until } from "../measuring/arrivals.ts";

const MEMBERS = 1_000;
const GROUP = "crowd";
const SUBJECT = "bench.crowd";
const MESSAGE_BYTES = 128;

/** Messages between two flushes, on both sides. */
const WINDOW = 256;

/** The sender's own members are given messages before the bus has taken them. */
const MAILBOX = 1_000_000;

const message = new Uint8Array(MESSAGE_BYTES);

/** How many of the members are in one process. */
function shareOf(index: number): number {
  return Math.floor(MEMBERS / PLACES) + (index < MEMBERS % PLACES ? 1 : 0);
}

function ours(published: unknown): Contestant {
  return {
    name: "rollcall",
    does: `groups.publish(), flushed() every ${WINDOW} messages, two at most under way; until the handler of every member has run for each`,
    async open({ index, node }: Place): Promise<Part> {
      const arrivals = new Arrivals();
      const receive = (): void => arrivals.add();
      const members = Array.from({ length: shareOf(index) }, () => node.spawn(receive, { mailbox: MAILBOX }));
      node.groups.join(GROUP, members);
      await until(() => node.groups.count(GROUP) === MEMBERS);
      const send = (): void => void node.groups.publish(GROUP, published);
      return {
        async prepare({ items }) {
          arrivals.expect(items * members.length);
        },
        send: ({ items }) => sendInWindows(items, WINDOW, send, () => node.flushed()),
        arrived: () => arrivals.completion,
        async clear() {},
      };
    },
  };
}

/** @param copies whether each member gets bytes of its own, as in Rollcall */
function plain(copies: boolean): Contestant {
  const subject = `${SUBJECT}.${copies ? "copied" : "shared"}`;
  return {
    name: copies ? "plain publish, with copies" : "plain publish",
    does: `one message for each, which every process hands to a third of ${MEMBERS} functions${copies ? ", a copy to each" : ""}; a flush() every ${WINDOW} messages, two at most under way`,
    async open({ index, connection }: Place): Promise<Part> {
      const arrivals = new Arrivals();
      const members = Array.from({ length: shareOf(index) }, () => (data: Uint8Array): void => {
        if (data.length === MESSAGE_BYTES) arrivals.add();
      });
      connection.subscribe(subject, {
        callback: (_error, { data }) => {
          for (const receive of members) receive(copies ? new Uint8Array(data) : data);
        },
      });
      await connection.flush();
      const send = (): void => connection.publish(subject, message);
      return {
        async prepare({ items }) {
          arrivals.expect(items * members.length);
        },
        send: ({ items }) => sendInWindows(items, WINDOW, send, () => connection.flush()),
        arrived: () => arrivals.completion,
        async clear() {},
      };
    },
  };
}

export const crowd: Benchmark = {
  name: "crowd",
  what: `a Uint8Array of ${MESSAGE_BYTES} bytes, published by one node to a group of ${MEMBERS} members on three nodes, until the last has it`,
  unit: "deliveries a second",
  better: "more",
  items: { full: 2_000, quick: 50 },
  unitsPerItem: MEMBERS,
  ours: ours(message),
  references: [plain(false), plain(true), ...erlangCrowd(MEMBERS, MESSAGE_BYTES)],
};

/** Members share a text, as they share frozen objects and arrays. Of bytes each needs a copy. */
export const textCrowd: Benchmark = {
  ...crowd,
  name: "text-crowd",
  what: `a string of ${MESSAGE_BYTES} ASCII characters, published by one node to a group of ${MEMBERS} members on three nodes, until the last has it`,
  ours: ours("a".repeat(MESSAGE_BYTES)),
  references: [plain(false)],
};

/** About 10 KB as JSON. */
const ORDERS = Array.from({ length: 75 }, (_, id) => ({
  id,
  status: "shipped",
  customer: { name: `Customer ${id}`, city: "Lisbon" },
  items: [
    { sku: "A", count: 2 },
    { sku: "B", count: 1 },
  ],
}));

function plainJson(published: unknown): Contestant {
  const subject = `${SUBJECT}.json`;
  return {
    name: "plain publish of JSON",
    does: `JSON.stringify() for each message, which every process parses once and hands to a third of ${MEMBERS} functions; a flush() every ${WINDOW} messages, two at most under way`,
    async open({ index, connection }: Place): Promise<Part> {
      const arrivals = new Arrivals();
      const members = Array.from({ length: shareOf(index) }, () => (_parsed: unknown) => arrivals.add());
      connection.subscribe(subject, {
        callback(_error, received) {
          const parsed: unknown = JSON.parse(received.string());
          for (const receive of members) receive(parsed);
        },
      });
      await connection.flush();
      const send = (): void => connection.publish(subject, JSON.stringify(published));
      return {
        async prepare({ items }) {
          arrivals.expect(items * members.length);
        },
        send: ({ items }) => sendInWindows(items, WINDOW, send, () => connection.flush()),
        arrived: () => arrivals.completion,
        async clear() {},
      };
    },
  };
}

function rowCrowd(name: string, words: string, stamp: unknown): Benchmark {
  const published = { stamp, orders: ORDERS };
  return {
    ...crowd,
    name,
    what: `10 KB of nested rows and ${words}, published by one node to a group of ${MEMBERS} members on three nodes, until the last has it. Each member gets its own copy of a Date or Buffer, which the plain client neither restores nor copies`,
    items: { full: 1_000, quick: 10 },
    ours: ours(published),
    references: [plainJson(published)],
  };
}

const SENT_AT = "2025-01-01T00:00:00.000Z";

export const rowCrowds: readonly Benchmark[] = [
  rowCrowd("rows-crowd", "a date as a string", SENT_AT),
  rowCrowd("rows-crowd-date", "one Date", new Date(SENT_AT)),
  rowCrowd("rows-crowd-buffer", "one Buffer of 16 bytes", Buffer.alloc(16)),
];
