import { expect, test } from "vitest";
import {
  MAX_EPOCH_JUMP,
  MAX_PLAUSIBLE_TOKEN,
  MAX_TOKEN_JUMP,
} from "../../../../src/drivers/jetstream/limits.ts";
import { encodeEntry, type LogEntry } from "../../../../src/lease/codec/entry.ts";
import { MAX_MARK } from "../../../../src/lease/codec/limits.ts";
import { LOG_START } from "../../../../src/lease/codec/log-mark.ts";
import { MAX_TOKEN } from "../../../../src/lease/limits.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";
import { leaseTimes } from "../../../../src/lease/settings.ts";
import { ForkedLog, LogNode, SETTINGS } from "./forked-log.ts";

const A = makeSessionId("a", 1);
const { guardMs } = leaseTimes(SETTINGS);

function makePair() {
  const log = new ForkedLog(1);
  const nodes = [new LogNode(log, "a", 0), new LogNode(log, "b", 0)] as const;
  expect(nodes[0].open(A)?.kind).toBe("kept");
  nodes[1].read();
  return { log, nodes };
}

/** Appends one entry that no correct node would write. */
function appendForeignEntry(log: ForkedLog, entry: Partial<LogEntry>): void {
  const honest = { author: "s", number: 1, id: 1, configuration: "c", mark: LOG_START } as const;
  log.append("entry", encodeEntry({ ...honest, request: { kind: "status" }, ...entry }));
}

/** Runs until all nodes trust the log. Returns the number of loss reports written. */
function settle(log: ForkedLog, nodes: readonly LogNode[]): number {
  const before = log.losses;
  for (let round = 0; round < 100; round += 1) {
    for (const node of nodes) node.read();
    for (const node of nodes) node.read();
    if (nodes.every(({ isTrusting }) => isTrusting)) return log.losses - before;
    log.nowMs += SETTINGS.ttlMs / 6;
  }
  throw new Error("it is never trusted again");
}

/** Waits out the guard period, acquires a name in a new session, and returns its token. */
function tokenAfterGuard(log: ForkedLog, [first, ...rest]: readonly LogNode[]): number | undefined {
  log.nowMs += guardMs;
  for (const note of first?.replica.dueNotes(1_000, 10) ?? []) first?.write(note);
  for (const node of rest) node.read();
  const session = makeSessionId("later", 1);
  first?.open(session);
  return first?.acquire(session);
}

test.each<[string, Partial<LogEntry>]>([
  [
    "claims the highest possible log generation",
    { mark: { epoch: Number.MAX_SAFE_INTEGER, count: 0, digest: 0 } },
  ],
  ["claims an impossibly high entry count", { mark: { epoch: 0, count: MAX_MARK + 1, digest: 0 } }],
  ["claims a negative entry count", { mark: { epoch: 0, count: -1, digest: 0 } }],
  [
    "has a different configuration and claims a newer log generation",
    { configuration: "d", mark: { ...LOG_START, epoch: 9 } },
  ],
  [
    "has a different configuration and reports data loss",
    { configuration: "d", request: { kind: "lost", epoch: 9, maxToken: 1 } },
  ],
  [
    "reports data loss with the highest possible log generation",
    { request: { kind: "lost", epoch: Number.MAX_SAFE_INTEGER, maxToken: 1 } },
  ],
  [
    "reports data loss with an implausibly high log generation",
    { request: { kind: "lost", epoch: MAX_EPOCH_JUMP + 1, maxToken: 1 } },
  ],
  [
    "reports data loss with an implausibly high fencing token",
    { request: { kind: "lost", epoch: 9, maxToken: MAX_PLAUSIBLE_TOKEN + 1 } },
  ],
  [
    "reports data loss with the highest possible fencing token",
    { request: { kind: "lost", epoch: 9, maxToken: MAX_TOKEN } },
  ],
])("leases survive a bogus lease log entry that %s", (_what, entry) => {
  const { log, nodes } = makePair();
  appendForeignEntry(log, entry);
  expect(settle(log, nodes)).toBe(0);
  expect(nodes[0].ask({ kind: "renew", session: A, connection: 1 })).toMatchObject({ kind: "kept" });
});

test("leases still work after another program writes an arbitrary generation number to the lease log", () => {
  for (const epoch of [5, MAX_EPOCH_JUMP, MAX_EPOCH_JUMP + 1, MAX_MARK]) {
    const { log, nodes } = makePair();
    appendForeignEntry(log, { mark: { epoch, count: 0, digest: 0 } });
    expect(settle(log, nodes)).toBeLessThanOrEqual(nodes.length);
    expect(nodes[0].reader.mark.epoch).toBeLessThanOrEqual(MAX_EPOCH_JUMP);
    expect(tokenAfterGuard(log, nodes)).toBe(1);
  }
});

test("fencing tokens keep increasing after a false report of data loss", () => {
  const { log, nodes } = makePair();
  appendForeignEntry(log, { request: { kind: "lost", epoch: 9, maxToken: MAX_PLAUSIBLE_TOKEN } });
  settle(log, nodes);
  expect(tokenAfterGuard(log, nodes)).toBe(MAX_PLAUSIBLE_TOKEN + 1);
});

test("recovery from data loss raises the epoch and fencing tokens in bounded steps", () => {
  const { log, nodes } = makePair();
  const other = new ForkedLog(1);
  const traveller = new LogNode(other, "t", 0);
  const steps = 4;
  for (let step = 1; step <= steps; step += 1) {
    const maxToken = MAX_PLAUSIBLE_TOKEN + (step - 1) * MAX_TOKEN_JUMP;
    appendForeignEntry(other, {
      number: step,
      request: { kind: "lost", epoch: step * MAX_EPOCH_JUMP, maxToken },
    });
  }
  traveller.read();
  expect(traveller.reader.mark.epoch).toBe(steps * MAX_EPOCH_JUMP);
  // The nodes behave as if they had read that other log, and it was then lost.
  for (const node of nodes) node.losses.markLost(traveller.reader);
  expect(settle(log, nodes)).toBeGreaterThan(steps);
  expect(nodes[0].reader.mark.epoch).toBeGreaterThan(steps * MAX_EPOCH_JUMP);
  expect(tokenAfterGuard(log, nodes)).toBe(MAX_PLAUSIBLE_TOKEN + (steps - 1) * MAX_TOKEN_JUMP + 1);
});
