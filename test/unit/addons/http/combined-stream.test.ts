import { beforeEach, describe, expect, test } from "vitest";
import { CombinedStream } from "../../../../src/addons/http/feeds/combined-stream.ts";
import type { SseStream } from "../../../../src/addons/http/feeds/event-stream.ts";
import { TableFeed } from "../../../../src/addons/http/feeds/feed.ts";
import { WriteScheduler } from "../../../../src/addons/http/feeds/write-scheduler.ts";
import { EvictingBudget } from "../../../../src/kernel/memory/evicting-budget.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const CAPACITY = 10;

interface ReceivedEvent {
  readonly event: string;
  readonly id: string | undefined;
  readonly table: string | undefined;
  readonly data: unknown;
}

/** A client that accepts `room` writes and then applies backpressure. */
class Client {
  readonly received: ReceivedEvent[] = [];
  room = Number.POSITIVE_INFINITY;

  get isWritable(): boolean {
    return this.room > 0;
  }

  write(text: string): void {
    this.room -= 1;
    for (const event of text.split("\n\n").slice(0, -1)) {
      const fields = new Map(event.split("\n").map((line) => line.split(": ", 2) as [string, string]));
      const data = event.slice(event.indexOf("data: ") + "data: ".length);
      const parsed = JSON.parse(data) as { readonly table?: string; readonly data?: unknown };
      this.received.push({
        event: fields.get("event") ?? "",
        id: fields.get("id"),
        table: parsed.table,
        data: parsed.data,
      });
    }
  }

  get lastId(): string | undefined {
    return this.received.findLast(({ id }) => id !== undefined)?.id;
  }

  get words(): readonly string[] {
    return this.received.map(({ event, table }) => (table === undefined ? event : `${table} ${event}`));
  }
}

describe("the combined stream", () => {
  const clock = new VirtualClock();
  let epochs: number;
  let names: TableFeed;
  let events: TableFeed;
  let rows: string[];

  const feedOf = (keys: () => readonly string[]): TableFeed =>
    new TableFeed({
      budget: new EvictingBudget("watchLogBytes", Number.POSITIVE_INFINITY),
      rows: () => keys().map((key) => ({ key, text: () => JSON.stringify(key) })),
      clock,
      scheduler: new WriteScheduler(clock),
      capacity: CAPACITY,
      newEpoch: () => {
        epochs += 1;
        return `epoch${epochs}`;
      },
    });

  beforeEach(() => {
    epochs = 0;
    rows = ["a", "b"];
    names = feedOf(() => rows);
    events = feedOf(() => []);
  });

  const change = (feed: TableFeed, event: string) => feed.append({ key: "k", event, text: "{}" });

  function open(lastEventId?: string, client = new Client(), first?: TableFeed) {
    const stream = new CombinedStream({
      feeds: new Map([
        ...(first === undefined ? [] : ([["nodes", first]] as const)),
        ["names", names],
        ["events", events],
      ]),
      stream: client as unknown as SseStream,
      lastEventId,
      hello: "{}",
    });
    stream.pump();
    return { client, stream };
  }

  test("the live page's stream sends table snapshots, then changes", () => {
    const { client, stream } = open();
    expect(client.words).toEqual(["hello", "names state", "events state"]);
    expect(client.received[1]?.data).toEqual({ items: ["a", "b"], last: true });
    change(names, "registered");
    stream.pump();
    expect(client.words.at(-1)).toBe("names registered");
  });

  test("the live page's stream resumes every table from the client's last event id", () => {
    const { client } = open();
    change(names, "one");
    change(events, "two");
    expect(open(client.lastId).client.words).toEqual(["hello", "names one", "events two"]);
  });

  test("the live page's stream sends no duplicates to a client that reconnects during the snapshots", () => {
    const client = new Client();
    const { stream } = open(undefined, client);
    change(names, "one");
    change(events, "two");
    client.room = 1;
    stream.pump();
    expect(client.words.at(-1)).toBe("names one");
    expect(open(client.lastId).client.words).toEqual(["hello", "events two"]);
  });

  test("the live page's stream resends a table that was replaced or whose changes have expired", () => {
    const { client, stream } = open();
    rows = ["c"];
    names.restart();
    stream.pump();
    expect(client.words.slice(3)).toEqual(["names resync"]);
    for (let count = 0; count <= CAPACITY; count += 1) change(names, "more");
    stream.pump();
    expect(client.words.slice(4)).toEqual(["names resync"]);
  });

  test("the live page's stream resends everything to a client with an invalid or outdated event id", () => {
    const { client } = open();
    names.restart();
    for (const id of [client.lastId, "0.0.0.aaaaaaaaaaaa", "x", "1", "999.999.aaaaaaaaaaaa"])
      expect(open(id).client.words).toEqual(["hello", "names resync", "events resync"]);
  });

  test("the live page's stream finishes sending one table before it starts another", () => {
    const nodes = feedOf(() => []);
    const client = new Client();
    const { stream } = open(undefined, client, nodes);
    rows = Array.from({ length: 1_200 }, (_, index) => `n${index}`);
    names.restart();
    client.room = 1;
    stream.pump();
    change(nodes, "up");
    client.room = 10;
    stream.pump();
    expect(client.words.slice(4)).toEqual(["names resync", "names resync", "names resync", "nodes up"]);
  });

  test("the live page's event stream sends no resume id until the initial snapshots are complete", () => {
    rows = Array.from({ length: 1_200 }, (_, index) => `n${index}`);
    const client = new Client();
    client.room = 3;
    const { stream } = open(undefined, client);
    change(names, "during");
    expect(client.words).toEqual(["hello", "names state", "names state"]);
    expect(client.lastId).toBeUndefined();
    client.room = 10;
    stream.pump();
    expect(client.words.slice(3)).toEqual(["names state", "events state", "names during"]);
    expect(client.lastId).toBeDefined();
  });
});
