import { expect, test } from "vitest";
import { encodeEntry } from "../../../../src/lease/codec/entry.ts";
import { LOG_START } from "../../../../src/lease/codec/log-mark.ts";
import { REQUEST_WINDOW } from "../../../../src/lease/limits.ts";
import type { LeaseInput } from "../../../../src/lease/quorum/types.ts";
import type { LeaseRequest } from "../../../../src/lease/requests.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import { acquire, RIVAL } from "./scripted-replies.ts";

const LOCK = 1_000_000;

function lookUp(script: ScriptedQuorum, count: number, timeoutMs = 60_000): void {
  for (let command = 1; command <= count; command += 1)
    script.step({ kind: "lookup", command, name: `x${command}`, timeoutMs });
}

/** Answers the oldest request, as a server on which all names that are read are held, and all others are free. */
function answer(script: ScriptedQuorum): LeaseRequest | undefined {
  const request = script.open(0)[0]?.request;
  if (request?.kind === "read") {
    const items = request.names.map(() => ({ kind: "vote", vote: RIVAL, leftMs: 1 }) as const);
    script.reply(0, "read", { kind: "read", items });
  } else if (request?.kind === "acquire") {
    const items = request.items.map(() => ({ kind: "granted", token: 1 }) as const);
    script.reply(0, "acquire", { kind: "acquired", items });
  } else if (request?.kind === "release") {
    script.reply(0, "release", { kind: "released", items: request.items.map(() => ({ next: undefined })) });
  } else if (request !== undefined) script.keep(0);
  return request;
}

function answerAll(script: ScriptedQuorum, eachMs = 0): readonly LeaseRequest[] {
  const requests: LeaseRequest[] = [];
  for (let request = answer(script); request !== undefined; request = answer(script)) {
    requests.push(request);
    script.advance(eachMs);
  }
  return requests;
}

function namesRead(requests: readonly LeaseRequest[]): readonly string[] {
  return requests.flatMap((request) => (request.kind === "read" ? request.names : []));
}

test("lookups that wait for a slow server merge, and are sent only once", () => {
  const script = new ScriptedQuorum(1);
  lookUp(script, 3_000);
  // The queue takes longer than a request may. The window alone does not.
  const requests = answerAll(script, 50);
  expect([namesRead(requests).length, script.effectsOf("found").length]).toEqual([3_000, 3_000]);
  expect(requests.length).toBeLessThan(2 * REQUEST_WINDOW);
});

test("queued requests of commands that timed out are not sent", () => {
  const script = new ScriptedQuorum(1);
  lookUp(script, 1_000, 100);
  script.step(acquire({ command: LOCK, timeoutMs: 100 }));
  script.advance(100);
  const requests = answerAll(script);
  expect(namesRead(requests)).toHaveLength(REQUEST_WINDOW);
  expect(requests.filter(({ kind }) => kind === "acquire")).toEqual([]);
});

test("a lock does not wait for its node's queued lookups", () => {
  const script = new ScriptedQuorum(1);
  lookUp(script, 2_000);
  script.step(acquire({ command: LOCK }));
  const position = answerAll(script).findIndex(({ kind }) => kind === "acquire");
  expect(position).toBeOneOf([REQUEST_WINDOW, REQUEST_WINDOW + 1]);
});

test("a queued release is not overtaken by requests about its name", () => {
  const script = new ScriptedQuorum(1);
  const names = Array.from({ length: 600 }, (_, index) => `held${index}`);
  const inputs = names.map((name, index) => acquire({ command: LOCK + index, name }));
  script.step({ kind: "together", inputs });
  answerAll(script);
  lookUp(script, REQUEST_WINDOW + 1);
  script.step(acquire({ command: 2 * LOCK, name: "other" }));
  script.step({ kind: "releaseAll", command: 3 * LOCK, claims: script.effectsOf("granted") });
  script.step(acquire({ command: 4 * LOCK, name: "held599" }));
  script.step({ kind: "lookup", command: 5 * LOCK, name: "held599", timeoutMs: 60_000 });
  const about = answerAll(script).filter((request) => JSON.stringify(request).includes('"held599"'));
  expect(about.map(({ kind }) => kind)).toEqual(["release", "acquire", "read"]);
});

test("waiters that come and go on one name share their requests", () => {
  const script = new ScriptedQuorum(1);
  const wait = (index: number): LeaseInput => acquire({ command: LOCK + index, name: "hot", wait: true });
  script.step({ kind: "together", inputs: Array.from({ length: 100 }, (_, index) => wait(index)) });
  lookUp(script, REQUEST_WINDOW);
  for (let index = 0; index < 100; index += 1) {
    script.step({ kind: "cancel", command: LOCK + index });
    script.step(wait(100 + index));
  }
  expect(answerAll(script).filter(({ kind }) => kind === "release")).toHaveLength(1);
});

test("merged registrations with large metadata fit a payload of 64 KiB", () => {
  const script = new ScriptedQuorum(1);
  const value = new Uint8Array(8_192);
  const inputs = Array.from({ length: 300 }, (_, command) =>
    acquire({ command, name: `x${command}`, value }),
  );
  script.step({ kind: "together", inputs });
  const entry = { author: "n1", number: 1, id: 1, configuration: "", mark: LOG_START };
  const sizes = answerAll(script).map((request) => encodeEntry({ ...entry, request }).length);
  expect(Math.max(...sizes)).toBeLessThan(65_536);
  expect(script.effectsOf("granted")).toHaveLength(300);
});

test("a session is closed at once, although the window is full", () => {
  const script = new ScriptedQuorum(1);
  lookUp(script, 1_000);
  script.step({ kind: "close" });
  expect(script.open(0).slice(REQUEST_WINDOW)).toMatchObject([{ request: { kind: "close" } }]);
});

test("the reply to a renewal reopens a window of lost requests", () => {
  const script = new ScriptedQuorum(1);
  lookUp(script, REQUEST_WINDOW + 1);
  script.advance(4_000);
  script.keep(0);
  script.advance(100);
  expect(namesRead(script.open(0).map(({ request }) => request))).toContain(`x${REQUEST_WINDOW + 1}`);
});

test("a steady stream of lookups does not use up a distant server's window early", () => {
  const script = new ScriptedQuorum(1, false);
  const roundTripMs = 48;
  script.advance(roundTripMs);
  script.keep(0);
  const lookup = (command: number): LeaseInput => ({ kind: "lookup", command, name: "x", timeoutMs: 60_000 });
  for (let command = 1; command < roundTripMs; command += 1) {
    script.step(lookup(command));
    script.advance(1);
  }
  expect(namesRead(script.open(0).map(({ request }) => request)).length).toBeGreaterThan(roundTripMs - 5);
  expect(script.open(0).length).toBeLessThanOrEqual(REQUEST_WINDOW);
});

/** Returns a script whose node holds "job", and the input that releases it. */
function holding() {
  const script = new ScriptedQuorum(1);
  script.step(acquire({ command: LOCK, name: "job" }));
  answerAll(script);
  const claim = script.effectsOf("granted")[0]?.claim ?? 0;
  return {
    script,
    release: { kind: "releaseAll", command: LOCK + 2, claims: [{ name: "job", claim }] } as const,
  };
}

test("a release behind a waiter of its name overtakes queued lookups", () => {
  const { release, script } = holding();
  lookUp(script, 3_000);
  script.step(acquire({ command: LOCK + 1, name: "job", wait: true }));
  script.step(release);
  const kinds = answerAll(script).map(({ kind }) => kind);
  expect(kinds.indexOf("release")).toBeLessThan(REQUEST_WINDOW + 5);
});

test("a release that waits behind a burst does not time out while the server answers", () => {
  const { release, script } = holding();
  lookUp(script, 3_000);
  script.step(release);
  answerAll(script, 100);
  expect(script.effectsOf("released")).toMatchObject([{ confirmed: true }]);
});
