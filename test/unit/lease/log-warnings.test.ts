import { expect, test } from "vitest";
import { type JetstreamFailure, NO_ANSWER, NO_RESPONDERS } from "../../../src/drivers/jetstream/errors.ts";
import { REFUSAL_GRACE_MS, WARNING_REPEAT_MS } from "../../../src/drivers/jetstream/limits.ts";
import { LogWarnings } from "../../../src/drivers/jetstream/log-warnings.ts";
import { planOf } from "../../../src/drivers/jetstream/stream.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

const STEP_MS = 100;

/** Sets up a stream that refuses a request ten times a second, and records when warnings are logged. */
function setUp() {
  const clock = new VirtualClock();
  const logged: { readonly atMs: number; readonly message: string }[] = [];
  const warnings = new LogWarnings(planOf("b", 3), clock, (message) =>
    logged.push({ atMs: clock.now().monotonicMs, message }),
  );
  const refuse = (refusal: JetstreamFailure, forMs: number): void => {
    const endMs = clock.now().monotonicMs + forMs;
    while (clock.now().monotonicMs < endMs) {
      warnings.onRefused(refusal);
      clock.runUntil(clock.now().monotonicMs + STEP_MS);
    }
  };
  return { warnings, refuse, logged };
}

test.each<[string, JetstreamFailure, number, RegExp]>([
  [
    "is full",
    { description: "maximum bytes exceeded", code: 10_077 },
    REFUSAL_GRACE_MS.full,
    /is full.*maximum bytes exceeded\. Raise/,
  ],
  [
    "has no leader",
    { description: "nobody leads the stream", code: NO_RESPONDERS },
    REFUSAL_GRACE_MS.leaderless,
    /nobody leads/,
  ],
  ["does not answer", NO_ANSWER, REFUSAL_GRACE_MS.leaderless, /does not answer\. .*full disk/],
])(
  "a node warns periodically, after a grace period, while its JetStream lease stream %s",
  (_what, refusal, graceMs, words) => {
    const { warnings, refuse, logged } = setUp();
    refuse(refusal, graceMs - STEP_MS);
    warnings.onAccepted();
    refuse(refusal, graceMs);
    expect(logged).toEqual([]);
    refuse(refusal, 3 * WARNING_REPEAT_MS);
    expect(logged).toHaveLength(3);
    for (const { message } of logged) expect(message).toMatch(words);
  },
);

test("a warning about an unusable JetStream lease stream is logged once until the stream works again", () => {
  const { warnings, logged } = setUp();
  for (let each = 0; each < 3; each += 1) warnings.warn("it hung up");
  expect(logged).toHaveLength(1);
  warnings.onUsable();
  warnings.warn("it hung up");
  expect(logged).toHaveLength(2);
});
