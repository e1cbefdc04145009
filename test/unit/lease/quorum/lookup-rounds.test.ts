import { expect, test } from "vitest";
import type { Vote } from "../../../../src/lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../../src/lease/settings.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import {
  FAILED,
  guarded,
  lookup,
  OTHER_RIVAL,
  RIVAL,
  read,
  refusals,
  SERVERS,
  SOON_MS,
  unanswered,
} from "./scripted-replies.ts";

const { lifeMs, requestMs } = leaseTimes(DEFAULT_LEASE_SETTINGS);

function lookingUp(timeoutMs?: number): ScriptedQuorum {
  const script = new ScriptedQuorum();
  script.step(lookup(timeoutMs));
  return script;
}

/** Answers one read on each server. Servers beyond the given votes have none. */
function answerRound(script: ScriptedQuorum, ...votes: Vote[]): void {
  for (const server of SERVERS) read(script, server, votes[server]);
}

test("a lease lookup answers once, as soon as a majority agrees", () => {
  const script = lookingUp(SOON_MS);
  const answers = SERVERS.map((server) => {
    read(script, server, RIVAL);
    return script.effectsOf("found").length;
  });
  script.advance(SOON_MS);
  expect([answers, refusals(script)]).toEqual([[0, 1, 1], []]);
  expect(script.effectsOf("found")).toEqual([{ kind: "found", command: 1, holder: RIVAL }]);
});

test("a cancelled lease lookup ignores the servers' replies", () => {
  const script = lookingUp();
  script.step({ kind: "cancel", command: 1 });
  answerRound(script, RIVAL, RIVAL);
  expect([script.effectsOf("found"), refusals(script)]).toEqual([[], []]);
});

test.each([
  ["reports a name as free after two empty reads within the life of a vote", -1, 1],
  ["reads the servers again if two empty reads took as long as the life of a vote", 0, 0],
])("a lease lookup %s", (_label, extraMs, found) => {
  const script = new ScriptedQuorum(1, false);
  script.advance(1_600);
  script.keep(0);
  script.step(lookup(60_000));
  for (const ms of [lifeMs / 2, lifeMs / 2 + extraMs]) {
    script.stall(ms);
    read(script, 0);
  }
  expect([script.effectsOf("found").length, script.open(0, "read").length]).toEqual([found, 1 - found]);
});

test("C3: a lookup finds a holder whose votes move between two reads", () => {
  const script = lookingUp();
  read(script, 1, RIVAL);
  for (const server of [2, 0]) read(script, server);
  for (const server of [0, 1]) read(script, server);
  expect(script.effectsOf("found")).toEqual([]);
  read(script, 2, RIVAL);
  answerRound(script, RIVAL, RIVAL);
  expect(script.effectsOf("found")).toMatchObject([{ holder: RIVAL }]);
});

test("a lookup reads again soon if a server of its first majority has gone silent", () => {
  const script = lookingUp();
  answerRound(script);
  for (const server of [1, 2]) read(script, server);
  script.advance(SOON_MS);
  for (const server of [1, 2]) read(script, server);
  expect(script.effectsOf("found")).toMatchObject([{ holder: undefined }]);
});

test("after servers report different holders, a lookup needs two more empty reads to call the name free", () => {
  const script = lookingUp();
  answerRound(script);
  answerRound(script, RIVAL, OTHER_RIVAL);
  expect([script.effectsOf("ask"), unanswered(script, "read")]).toEqual([[], [0, 0, 0]]);
  script.advance(SOON_MS);
  answerRound(script);
  expect(script.effectsOf("found")).toEqual([]);
  answerRound(script);
  expect(script.effectsOf("found")).toEqual([{ kind: "found", command: 1, holder: undefined }]);
});

test.each([
  ["returns the presumed holder if that node confirms having the lease", true, [{ holder: RIVAL }], 0],
  ["reads again if the presumed holder denies having the lease", false, [], 1],
])("a lease lookup without a majority %s", (_label, holds, found, reads) => {
  const script = lookingUp();
  read(script, 0, RIVAL);
  read(script, 1);
  expect(script.effectsOf("ask")).toEqual([]);
  script.reply(2, "read", FAILED);
  const [{ question } = expect.unreachable()] = script.effectsOf("ask");
  script.step({ kind: "answer", question, holds });
  script.advance(SOON_MS);
  expect(script.effectsOf("found")).toMatchObject(found);
  expect(script.open(0, "read")).toHaveLength(reads);
});

test("a lease lookup times out with an unknown result if the servers report different holders", () => {
  const script = lookingUp(SOON_MS);
  answerRound(script, RIVAL, OTHER_RIVAL);
  script.advance(SOON_MS);
  expect(refusals(script)).toEqual([{ kind: "indeterminate" }]);
});

test("a lease lookup times out if servers report no holder but never answer the confirming read", () => {
  const script = lookingUp(SOON_MS);
  answerRound(script);
  script.advance(SOON_MS);
  expect(refusals(script)).toEqual([{ kind: "timeout" }]);
});

test("a lease lookup pauses before it asks failing servers again", () => {
  const script = lookingUp();
  read(script, 0, RIVAL);
  for (const server of [1, 2]) script.reply(server, "read", FAILED);
  script.advance(Math.floor(requestMs));
  expect([script.effectsOf("ask"), unanswered(script, "read")]).toEqual([[], [0, 0, 0]]);
  script.advance(1);
  expect(unanswered(script, "read")).toEqual([1, 1, 1]);
});

test("a lease lookup skips a server that is still recovering", () => {
  const script = new ScriptedQuorum(3, false);
  script.reply(0, "open", guarded({ waitMs: 5_000 }));
  script.step(lookup());
  expect(unanswered(script, "read")).toEqual([0, 1, 1]);
});
