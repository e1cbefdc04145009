import { beforeEach, describe, expect, test } from "vitest";
import { ClashCoordinator } from "../../../../src/global/clash/clash-coordinator.ts";
import type { OwnEntries } from "../../../../src/global/own-entries.ts";
import { nodeNamed, put, type RecordedTable } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [self, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];

describe("name clash coordinator", () => {
  let context: FakeNameContext;
  let recorded: RecordedTable;
  let coordinator: ClashCoordinator;
  const runs = () => context.counts.resolverRuns;

  beforeEach(() => {
    context = new FakeNameContext(self);
    ({ recorded } = context);
    coordinator = new ClashCoordinator(
      context,
      { definitionOf: () => undefined, resolverOf: () => 0 } as unknown as OwnEntries,
      () => 0,
    );
    recorded.apply(self, 1, put("x", { atMs: 1 }));
    recorded.apply(b, 1, put("x", { atMs: 2 }));
    recorded.apply(c, 1, put("x", { atMs: 3 }));
    coordinator.nameTouched("x", 0);
  });

  /** Answers every pending promise request, reporting that the sender has read c's log up to `upTo`. */
  function promise(upTo: number, nowMs: number): void {
    for (let next = context.sent.shift(); next !== undefined; next = context.sent.shift()) {
      const [to, message] = next;
      if (message.kind !== "promise") continue;
      const { scope, clash, name, id } = message;
      const known = [{ owner: c, sequence: upTo }];
      const status = { kind: "promised" } as const;
      const position = to === c ? upTo : 1;
      coordinator.message(to, { kind: "promised", scope, clash, name, id, status, position, known }, nowMs);
    }
  }

  test("a node catches up on replication before it picks a name clash's winner", () => {
    promise(2, 0);
    expect(runs()).toBe(0);
    recorded.apply(c, 2, put("x", { id: 1, atMs: 3, meta: 2 }));
    coordinator.nameTouched("x", 10);
    expect(runs()).toBe(1);
  });

  test("a name clash is resolved once replication catches up, even if the name is unchanged", () => {
    promise(2, 0);
    recorded.apply(c, 2, put("y"));
    coordinator.tick(300);
    expect(runs()).toBe(1);
  });

  // c updates its metadata every 100 ms, and b reads each update 200 ms before this node does.
  test("a busy peer cannot postpone the resolution of a name clash forever", () => {
    for (let sequence = 2; sequence < 40; sequence += 1) {
      promise(sequence + 2, 100 * sequence);
      recorded.apply(c, sequence, put("x", { id: 1, atMs: 3, meta: sequence }));
      coordinator.nameTouched("x", 100 * sequence);
      coordinator.tick(100 * sequence);
    }
    expect(runs()).toBe(1);
  });

  test("a name clash's coordinator restarts the two-phase commit when the winner's commit fails", () => {
    const clash = `${self}:1`;
    promise(1, 0);
    coordinator.resolved(clash, { kind: "failed" }, 10);
    coordinator.message(
      self,
      { kind: "pinned", scope: "default", clash, name: "x", done: false, position: 1 },
      20,
    );
    recorded.apply(c, 2, put("x", { id: 1, atMs: 3, meta: 2 }));
    coordinator.nameTouched("x", 30);
    expect(runs()).toBe(1);
    coordinator.tick(1_000);
    promise(2, 1_000);
    expect(runs()).toBe(2);
  });
});
