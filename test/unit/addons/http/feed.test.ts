import { describe, expect, test } from "vitest";
import { TableFeed } from "../../../../src/addons/http/feeds/feed.ts";
import { type FeedSink, FeedStream } from "../../../../src/addons/http/feeds/feed-stream.ts";
import { WriteScheduler } from "../../../../src/addons/http/feeds/write-scheduler.ts";
import { EvictingBudget } from "../../../../src/kernel/memory/evicting-budget.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

/** A client that accepts only as many writes as the test allows. */
class Sink implements FeedSink {
  text = "";
  room = Number.POSITIVE_INFINITY;

  get isWritable(): boolean {
    return this.room > 0;
  }

  write(text: string): void {
    this.room -= 1;
    this.text += text;
  }

  /** The received events as pairs of name and data. */
  get events(): readonly (readonly [string, unknown])[] {
    return [...this.text.matchAll(/event: (.*)\ndata: (.*)\n/g)].map(([, event = "", data = ""]) => [
      event,
      JSON.parse(data),
    ]);
  }

  get lastId(): string {
    return [...this.text.matchAll(/^id: (.*)$/gm)].at(-1)?.[1] ?? "";
  }
}

class Table {
  readonly rows = new Map<string, number>();
  readonly clock = new VirtualClock();
  readonly feed: TableFeed;
  /** Count how often the rows were copied, and how often a row was serialized. */
  copies = 0;
  made = 0;
  #epochs = 0;

  constructor(capacity = 4, bytes = Number.POSITIVE_INFINITY) {
    this.feed = new TableFeed({
      budget: new EvictingBudget("watchLogBytes", bytes),
      rows: () => {
        this.copies += 1;
        return Array.from(this.rows, ([key, value]) => ({ key, text: () => this.#text(key, value) }));
      },
      clock: this.clock,
      scheduler: new WriteScheduler(this.clock),
      capacity,
      newEpoch: () => {
        this.#epochs += 1;
        return `e${this.#epochs}`;
      },
    });
  }

  #text(key: string, value: number): string {
    this.made += 1;
    return JSON.stringify([key, value]);
  }

  set(key: string, value: number): void {
    this.rows.set(key, value);
    this.feed.append({ key, event: "set", text: JSON.stringify([key, value]) });
  }

  watch(sink: Sink, lastEventId?: string, isWanted?: (key: string) => boolean): FeedStream {
    const stream = new FeedStream(this.feed, sink, isWanted, lastEventId);
    stream.pump();
    return stream;
  }
}

describe("streaming cluster state over HTTP", () => {
  test("a table's change feed sends the current rows, then every change", () => {
    const table = new Table();
    table.set("a", 1);
    const sink = new Sink();
    const stream = table.watch(sink);
    table.set("b", 2);
    stream.pump();
    expect(sink.events).toEqual([
      ["state", { items: [["a", 1]], last: true }],
      ["set", ["b", 2]],
    ]);
  });

  test("a watcher that falls more than watchLogBytes behind receives the full table again", () => {
    const table = new Table(100, 50);
    const sink = new Sink();
    const stream = table.watch(sink);
    for (let value = 0; value < 10; value += 1) table.set("a", value);
    stream.pump();
    table.set("a", 10);
    stream.pump();
    expect(sink.events.map(([event]) => event)).toEqual(["state", "resync", "set"]);
  });

  test("a table's change feed sends an initial snapshot even if the table is empty", () => {
    const sink = new Sink();
    new Table().watch(sink);
    expect(sink.events).toEqual([["state", { items: [], last: true }]]);
  });

  test("a table's change feed wakes its watchers once per event loop iteration", () => {
    const table = new Table();
    let woken = 0;
    const unwatch = table.feed.watch(
      () => (woken += 1),
      () => {},
    );
    table.set("a", 1);
    table.set("b", 2);
    table.clock.runUntil(0);
    expect(woken).toBe(1);
    unwatch();
    table.set("c", 3);
    table.clock.runUntil(0);
    expect(woken).toBe(1);
  });

  test("a table's change feed resumes from a recent event id without resending the rows", () => {
    const table = new Table();
    table.set("a", 1);
    const first = new Sink();
    table.watch(first);
    table.set("b", 2);
    table.set("c", 3);
    const second = new Sink();
    table.watch(second, first.lastId);
    expect(second.events).toEqual([
      ["set", ["b", 2]],
      ["set", ["c", 3]],
    ]);
  });

  test.each([
    [
      "has expired",
      (table: Table) => {
        for (const value of [1, 2, 3, 4, 5]) table.set("a", value);
      },
    ],
    ["predates the table's replacement", (table: Table) => table.feed.restart()],
  ])(
    "a change feed resends the whole table to a client that cannot resume (last event id %s)",
    (_what, happen) => {
      const table = new Table();
      table.set("z", 0);
      const first = new Sink();
      table.watch(first);
      happen(table);
      const second = new Sink();
      table.watch(second, first.lastId);
      expect(second.events[0]?.[0]).toBe("resync");
      expect(second.events).toHaveLength(1);
    },
  );

  test("a table's change feed never replays changes from before the table was replaced", () => {
    const table = new Table();
    table.set("old", 1);
    table.rows.clear();
    table.feed.restart();
    table.set("new", 2);
    const sink = new Sink();
    // The epoch is the current one, but the number is from before the replacement.
    table.watch(sink, "e2.0");
    expect(sink.events).toEqual([["resync", { items: [["new", 2]], last: true }]]);
  });

  test.each(["", "nonsense", "e1.-1", "e1.99", "e9.0"])(
    "a table's change feed treats the invalid event id %j as expired",
    (lastEventId) => {
      const table = new Table();
      const sink = new Sink();
      table.watch(sink, lastEventId);
      expect(sink.events).toEqual([["resync", { items: [], last: true }]]);
    },
  );

  test("a table's change feed resends the rows to a slow reader instead of buffering for it", () => {
    const table = new Table();
    const sink = new Sink();
    sink.room = 1;
    const stream = table.watch(sink);
    for (let value = 1; value <= 5; value += 1) table.set("a", value);
    stream.pump();
    expect(sink.events).toHaveLength(1);
    sink.room = 10;
    stream.pump();
    expect(sink.events.slice(1)).toEqual([["resync", { items: [["a", 5]], last: true }]]);
  });

  test("a slow reader misses nothing while its changes are still in the feed's log", () => {
    const table = new Table();
    const sink = new Sink();
    sink.room = 1;
    const stream = table.watch(sink);
    for (let value = 1; value <= 4; value += 1) table.set("a", value);
    sink.room = 10;
    stream.pump();
    expect(sink.events.slice(1)).toEqual([1, 2, 3, 4].map((value) => ["set", ["a", value]]));
  });

  test("a large table is sent in parts, followed by the changes made meanwhile", () => {
    const table = new Table(10_000);
    for (let key = 0; key < 1_200; key += 1) table.set(`k${key}`, key);
    const sink = new Sink();
    sink.room = 1;
    const stream = table.watch(sink);
    table.set("k0", -1);
    sink.room = 10;
    stream.pump();
    const events = sink.events;
    expect(events.map(([event]) => event)).toEqual(["state", "state", "state", "set"]);
    const parts = events.slice(0, 3).map(([, data]) => data as { items: unknown[]; last: boolean });
    expect(parts.map(({ items, last }) => [items.length, last])).toEqual([
      [500, false],
      [500, false],
      [200, true],
    ]);
    // The parts carry no id, so a client that reconnects between them starts over.
    expect([...sink.text.matchAll(/^id: /gm)]).toHaveLength(2);
  });

  test("a filtered change feed sends only matching rows and changes", () => {
    const table = new Table();
    table.set("a", 1);
    table.set("b", 1);
    const sink = new Sink();
    const stream = table.watch(sink, undefined, (key) => key === "a");
    table.set("b", 2);
    table.set("a", 2);
    stream.pump();
    expect(sink.events).toEqual([
      ["state", { items: [["a", 1]], last: true }],
      ["set", ["a", 2]],
    ]);
  });

  test("watchers that start at the same position of a change feed share one serialized snapshot", () => {
    const table = new Table();
    table.set("a", 1);
    table.set("b", 2);
    const sinks = [new Sink(), new Sink(), new Sink()];
    for (const sink of sinks) table.watch(sink);
    expect([table.copies, table.made]).toEqual([1, 2]);
    table.set("a", 3);
    const later = new Sink();
    table.watch(later);
    expect(later.events).toEqual([
      [
        "state",
        {
          items: [
            ["a", 3],
            ["b", 2],
          ],
          last: true,
        },
      ],
    ]);
    for (const sink of sinks) expect(sink.text).toBe(sinks[0]?.text);
  });

  test("watchers share one snapshot of a large table that is changing, and then get the later changes", () => {
    const table = new Table(10_000);
    for (let key = 0; key < 3_000; key += 1) table.set(`k${key}`, key);
    table.watch(new Sink());
    table.set("k0", -1);
    const second = new Sink();
    table.watch(second);
    expect(table.copies).toBe(1);
    expect(second.events.at(-1)).toEqual(["set", ["k0", -1]]);
    for (let count = 0; count < 1_000; count += 1) table.set("k0", count);
    const third = new Sink();
    table.watch(third);
    expect(table.copies).toBe(2);
    expect(third.events.at(-1)?.[0]).toBe("state");
  });

  test("a table's change feed does not copy the rows until the client's socket is writable", () => {
    const table = new Table();
    const sink = new Sink();
    sink.room = 0;
    table.watch(sink);
    expect(table.copies).toBe(0);
  });

  test("a table's change feed sends fewer rows per chunk when the rows are large", () => {
    const table = new Table();
    for (let count = 0; count < 4; count += 1) table.set(`${count}${"x".repeat(40_000)}`, count);
    const sink = new Sink();
    table.watch(sink);
    expect(sink.events.map(([, data]) => (data as { items: unknown[] }).items.length)).toEqual([2, 2]);
  });
});
