import { beforeEach, describe, expect, test } from "vitest";
import { TableFeeds, WATCH_KINDS } from "../../../../src/addons/http/feeds/table-feeds.ts";
import { DEFAULT_LIMITS } from "../../../../src/addons/http/limits.ts";
import { Internals } from "../../../../src/addons/http/sessions/internals.ts";
import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import type { Scope } from "../../../../src/node/types.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

/** A fake watch that yields the events the test gives it, until it is ended. */
class Watch {
  #wake = (): void => {};
  readonly #events: unknown[] = [];
  #isOver = false;
  #error: Error | undefined;

  emit(event: unknown): void {
    this.#events.push(event);
    this.#wake();
  }

  end(error?: Error): void {
    this.#isOver = true;
    this.#error = error;
    this.#wake();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<unknown, undefined> {
    for (;;) {
      yield* this.#events.splice(0);
      if (this.#error !== undefined) throw this.#error;
      if (this.#isOver) return undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

describe("table feeds of a stopping node", () => {
  let clock: VirtualClock;
  let watches: { readonly nodes: Watch; readonly names: Watch; readonly groups: Watch };
  let watching: TableFeeds;

  beforeEach(() => {
    clock = new VirtualClock();
    watches = { nodes: new Watch(), names: new Watch(), groups: new Watch() };
    const scope = {
      scope: "default",
      names: { watch: () => watches.names },
      groups: { watch: () => watches.groups },
    };
    const ignore = () => {};
    watching = new TableFeeds({
      node: { watchNodes: () => watches.nodes } as unknown as ClusterNode,
      scopes: new Map([["default", scope as unknown as Scope]]),
      clock,
      random: new SeededRandom("watching"),
      limits: DEFAULT_LIMITS,
      logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
      internals: new Internals({} as ClusterNode, {} as Scope),
      hasLeaseServers: false,
      onFreed: () => {},
      onJoined: () => {},
    });
  });

  const settle = async () => {
    for (let turn = 0; turn < 20; turn += 1) await Promise.resolve();
    clock.runUntil(0);
  };
  const feedOf = (kind: (typeof WATCH_KINDS)[number]) => {
    const feed = watching.feed(kind, "default");
    if (feed === undefined) throw new Error(`no feed of ${kind}`);
    return feed;
  };

  test.each([
    ["cleanly", undefined],
    ["with an error", new Error("closed")],
  ])(
    "a stopping node ends its HTTP change feeds and refuses new watchers (stopped %s)",
    async (_label, error) => {
      const ended: string[] = [];
      for (const kind of WATCH_KINDS)
        watching.watch(
          [feedOf(kind)],
          () => {},
          () => ended.push(kind),
        );
      watches.names.end(error);
      await settle();
      expect(ended.sort()).toEqual(["events", "locks", "names", "strict-names"]);
      expect(watching.feed("nodes", "default")).toBeDefined();
      watches.groups.end(error);
      watches.nodes.end(error);
      await settle();
      expect([...new Set(ended)].sort()).toEqual([...WATCH_KINDS].sort());
      for (const kind of WATCH_KINDS)
        expect(() => watching.feed(kind, "default")).toThrow(expect.objectContaining({ code: "DRAINING" }));
      expect(() => watching.all("default")).toThrow(expect.objectContaining({ code: "DRAINING" }));
    },
  );

  test("change feeds send their last events before they end", async () => {
    const received: string[] = [];
    const names = feedOf("names");
    watching.watch(
      [names],
      () => received.push("woken"),
      () => received.push("ended"),
    );
    const registration = { name: "a", pid: "n@1/1", node: "n@1", meta: undefined };
    watches.names.emit({ kind: "registered", registration });
    watches.names.end();
    await settle();
    expect(received).toEqual(["woken", "ended"]);
  });

  test("change feeds refuse new streams after the HTTP service has stopped", () => {
    watching.stop();
    for (const kind of WATCH_KINDS)
      expect(() => watching.feed(kind, "default")).toThrow(expect.objectContaining({ code: "DRAINING" }));
  });
});
