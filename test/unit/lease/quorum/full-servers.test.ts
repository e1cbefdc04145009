import { expect, test } from "vitest";
import type { AcquireResult } from "../../../../src/lease/requests.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import { acquire, FAILED, held, RIVAL, refusals, SERVERS, SOON_MS, unanswered } from "./scripted-replies.ts";

const FULL = { kind: "full", reason: "out of memory" } as const;
const FREE = { kind: "granted", token: 50 } as const;
const TIMEOUT_MS = 1_000;

/** Each server gives its answer to every request for a vote, for this long. */
function serve(
  script: ScriptedQuorum,
  answers: readonly (AcquireResult | typeof FAILED)[],
  ms: number,
): void {
  for (let passedMs = 0; passedMs < ms; passedMs += SOON_MS) {
    while (answers.some((_, server) => script.open(server, "acquire").length > 0)) {
      for (const [server, answer] of answers.entries()) {
        if (script.open(server, "acquire").length === 0) continue;
        if (answer.kind === "failed") script.reply(server, "acquire", answer);
        else script.vote(server, answer);
      }
    }
    script.advance(SOON_MS);
  }
}

function acquiring(wait: boolean, servers = 3): ScriptedQuorum {
  const script = new ScriptedQuorum(servers);
  script.step(acquire({ wait, timeoutMs: TIMEOUT_MS }));
  return script;
}

test.each(
  [
    [FREE, FULL, FULL],
    [FULL, FREE, FULL],
    [FULL, FULL, FREE],
    [FULL, FULL, FULL],
    [FULL, FREE, FULL, FREE, FULL],
  ].flatMap((answers) =>
    [false, true].map(
      (wait) =>
        [
          wait ? "wait for a lease" : "lease request",
          answers.map((answer) => (answer === FULL ? "full" : "ok")).join(", "),
          answers,
          wait,
        ] as const,
    ),
  ),
)(
  "a timed-out %s reports how many servers are out of memory (servers: %s)",
  (_request, _servers, answers, wait) => {
    const script = acquiring(wait, answers.length);
    serve(script, answers, TIMEOUT_MS);
    const full = answers.filter((answer) => answer === FULL).length;
    expect(refusals(script)).toMatchObject([
      { kind: "noQuorum", reached: answers.length - full, refusing: { servers: full, reason: FULL.reason } },
    ]);
  },
);

test.each(SERVERS)(
  "a retried lease request succeeds although server %d of three is out of memory",
  (full) => {
    const script = acquiring(false);
    for (const server of SERVERS) script.reply(server, "acquire", FAILED);
    // Any successful reply makes a server count as working again.
    for (const server of SERVERS) script.reply(server, "release", { kind: "released", items: [] });
    serve(
      script,
      SERVERS.map((server) => (server === full ? FULL : FREE)),
      TIMEOUT_MS,
    );
    expect(script.effectsOf("granted")).toMatchObject([{ token: 50 }]);
  },
);

test("a retried lease request asks one server at a time while the servers are out of memory", () => {
  const script = acquiring(false);
  serve(script, [FULL, FULL, FULL], SOON_MS);
  const first = unanswered(script, "acquire").indexOf(1);
  script.vote(first, FULL);
  expect(unanswered(script, "acquire").toSorted()).toEqual([0, 0, 1]);
  expect(script.open(first, "acquire")).toEqual([]);
});

test("waiting for a held lease ends in a plain timeout if only a minority of servers is out of memory", () => {
  const script = acquiring(true);
  serve(script, [FULL, held(RIVAL, 1), held(RIVAL, 1)], TIMEOUT_MS);
  expect(refusals(script)).toEqual([{ kind: "timeout" }]);
});

test("a lease server that has room again is not reported as full", () => {
  const script = acquiring(true);
  serve(script, [FULL, FULL, FULL], TIMEOUT_MS / 2);
  serve(script, [held(RIVAL, 1), held(RIVAL, 1), held(RIVAL, 1)], TIMEOUT_MS / 2);
  expect(refusals(script)).toEqual([{ kind: "timeout" }]);
});

test("a lease request's no-quorum error counts both out-of-memory servers and servers that return errors", () => {
  const script = acquiring(true);
  serve(script, [FULL, FAILED, FREE], TIMEOUT_MS);
  expect(refusals(script)).toMatchObject([{ kind: "noQuorum", reached: 1, refusing: { servers: 2 } }]);
});

test("a full lease server that disconnects is no longer reported as full", () => {
  const script = acquiring(true);
  serve(script, [FULL, FULL, FREE], TIMEOUT_MS / 2);
  script.step({ kind: "disconnected", server: 0 });
  script.advance(TIMEOUT_MS / 2);
  expect(refusals(script)).toMatchObject([{ kind: "noQuorum", reached: 1, refusing: { servers: 1 } }]);
});
