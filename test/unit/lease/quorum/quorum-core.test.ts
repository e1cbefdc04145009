import { expect, test } from "vitest";
import { BACKOFF_MS, MAX_TOKEN } from "../../../../src/lease/limits.ts";
import { QuorumCore } from "../../../../src/lease/quorum/core.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";

const create = (owner = "a") => new QuorumCore({ owner, servers: 3, settings: DEFAULT_LEASE_SETTINGS });

test("the lease clock advances when the wall clock jumps forward, but never moves back", () => {
  const core = create();
  const elapsed = [0, 2, 3, 3, -50, -40].map((aheadMs, step) => {
    core.updateClock({ monotonicMs: 100 * step, wallMs: 1_000 + 100 * step + aheadMs });
    return core.elapsedMs;
  });
  expect(elapsed).toEqual([0, 100, 203, 303, 403, 513]);
});

test("a proposed fencing token exceeds all valid tokens seen so far", () => {
  const core = create();
  core.updateClock({ monotonicMs: 0, wallMs: 5 });
  const proposals = [1, 9_000, 6_000, MAX_TOKEN + 1, MAX_TOKEN].map((token) => {
    core.sawToken(token);
    return core.proposeToken();
  });
  expect(proposals).toEqual([5_000, 9_001, 9_001, 9_001, MAX_TOKEN]);
  const broken = create();
  broken.updateClock({ monotonicMs: 0, wallMs: MAX_TOKEN });
  expect(broken.proposeToken()).toBeLessThanOrEqual(MAX_TOKEN / 2);
});

test("lease retries are jittered across nodes, and back off up to a cap", () => {
  for (const [tries, capMs] of [
    [0, BACKOFF_MS.first],
    [20, BACKOFF_MS.last],
  ] as const) {
    const delays = Array.from({ length: 50 }, (_, node) => create(`n${node}`).backoffMs(tries, "x"));
    expect(delays.every((ms) => ms >= 1 && ms <= 1 + capMs)).toBe(true);
    expect(Math.max(...delays) - Math.min(...delays)).toBeGreaterThan(capMs / 2);
  }
});
