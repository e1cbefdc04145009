import { expect, test, vi } from "vitest";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import type { Clock } from "../../../../src/kernel/time/clock.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";

test("in-memory lease servers execute requests in order, whatever order timers fire in", () => {
  const timers: (() => void)[] = [];
  const clock: Clock = {
    now: () => ({ monotonicMs: 0, wallMs: 0 }),
    after(_, run) {
      timers.push(run);
      return () => undefined;
    },
    endOfTurn: (run) => run(),
  };
  const fireLastFirst = (): void => {
    while (timers.length > 0) timers.pop()?.();
  };
  const random = new SeededRandom("order");
  const store = new MemoryLeases({ clock, random, servers: 1 });
  const [executed] = store.members.map((server) => vi.spyOn(server, "execute"));
  const handlers = { onConnected() {}, onDisconnected() {}, onReply() {}, onWarning() {} };
  const links = store.open({ clientName: "n1", clock, random, ...handlers });
  fireLastFirst();
  const requests = ["first", "second", "third"].map((name) => ({ kind: "read", names: [name] }) as const);
  for (const [id, request] of requests.entries()) links.send(0, id, request);
  fireLastFirst();
  expect(executed?.mock.calls.map(([request]) => request)).toEqual(requests);
});
