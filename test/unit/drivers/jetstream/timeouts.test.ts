import { expect, test, vi } from "vitest";
import { NO_ANSWER, refusalOf } from "../../../../src/drivers/jetstream/errors.ts";
import { withTimeout } from "../../../../src/drivers/jetstream/timeouts.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { ScriptedStream, SILENCE_MS } from "./scripted-stream.ts";

/** Lets time pass, and only then runs the timers that have become due. */
function stall(clock: VirtualClock, ms: number): void {
  const { monotonicMs, wallMs } = clock.now();
  const now = vi.spyOn(clock, "now").mockReturnValue({ monotonicMs: monotonicMs + ms, wallMs: wallMs + ms });
  clock.advanceBy(ms);
  now.mockRestore();
}

test.each([
  ["2.11.0", "ready"],
  ["2.9.10", "failed"],
])("a stall keeps the connection to a cluster of %s, and the waiting reply is %s", async (version, kind) => {
  await using stream = new ScriptedStream();
  stream.version = version;
  const node = await stream.connect("a");
  const id = node.send({ kind: "status" });
  stall(stream.clock, 2 * SILENCE_MS);
  await stream.flow();
  expect([node.calls, node.replies.get(id)?.kind]).toEqual([["connected"], kind]);
  node.client.isStalled = true;
  await stream.run(SILENCE_MS);
  expect(node.calls).toContain("disconnected");
});

test("an unanswered JetStream request fails after its timeout", async () => {
  const clock = new VirtualClock();
  const request = withTimeout(clock, 1_000, () => new Promise(() => undefined));
  clock.advanceBy(1_000);
  expect(await request.catch(refusalOf)).toBe(NO_ANSWER);
});
