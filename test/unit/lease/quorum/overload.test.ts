import { describe, expect, test } from "vitest";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import { acquire, held, RIVAL } from "./scripted-replies.ts";

describe("a waiter that is about to time out", () => {
  /** Queues commands -1, 0, 1, 2 and so on, until the first three have timed out. Command 2 then has 10 ms left. */
  function afterTimeouts({ missedTurns = 3, laterTimeoutsMs = [5_000] } = {}): ScriptedQuorum {
    const script = new ScriptedQuorum(1);
    for (const [index, timeoutMs] of [398, 399, 400, 410, ...laterTimeoutsMs].entries()) {
      script.step(acquire({ command: index - 1, wait: true, timeoutMs }));
      script.vote(0, held(RIVAL, index + 1));
    }
    for (const [turn, ms] of [398, 1, 1].entries()) {
      if (turn < missedTurns) script.step({ kind: "yourTurn", name: "x" });
      script.advance(ms);
      while (script.open(0, "acquire").length > 0) script.vote(0, held(RIVAL, turn + 1));
    }
    return script;
  }

  function nextHolder(script: ScriptedQuorum): number | undefined {
    script.step({ kind: "yourTurn", name: "x" });
    script.grant(0, 11);
    return script.effectsOf("granted")[0]?.command;
  }

  test("is overtaken after three missed turns", () => {
    expect(nextHolder(afterTimeouts())).toBe(3);
  });

  test("is refused only at its timeout", () => {
    const script = afterTimeouts();
    script.advance(9);
    expect(script.effectsOf("refused")).toHaveLength(3);
    script.advance(1);
    expect(script.effectsOf("refused")[3]).toMatchObject({ command: 2, refusal: { kind: "timeout" } });
  });

  test.each([
    ["only two turns were missed", { missedTurns: 2 }],
    ["it waits alone", { laterTimeoutsMs: [] }],
    ["the later waiter is about to time out too", { laterTimeoutsMs: [420] }],
  ])("keeps its place if %s", (_label, options) => {
    expect(nextHolder(afterTimeouts(options))).toBe(2);
  });

  test("keeps new waiters away from the servers, until the overload ends", () => {
    const script = afterTimeouts();
    const sent = script.effectsOf("send").length;
    script.step(acquire({ command: 4, wait: true, timeoutMs: 400 }));
    expect(script.effectsOf("send")).toHaveLength(sent);
    script.advance(10);
    script.step({ kind: "cancel", command: 3 });
    expect(nextHolder(script)).toBe(4);
  });

  test("does not delay a new waiter with a somewhat longer timeout", () => {
    const script = afterTimeouts();
    const sent = script.effectsOf("send").length;
    script.step(acquire({ command: 4, wait: true, timeoutMs: 450 }));
    expect(script.effectsOf("send")).toHaveLength(sent + 1);
  });

  test("does not get the name after a later waiter", () => {
    const script = afterTimeouts();
    nextHolder(script);
    script.step({ kind: "yourTurn", name: "x" });
    expect(script.open(0, "acquire")).toEqual([]);
    script.advance(10);
    expect(script.effectsOf("refused")[3]).toMatchObject({ command: 2, refusal: { kind: "timeout" } });
  });

  test("returns to the queue when the later waiters have left", () => {
    const script = afterTimeouts();
    script.step({ kind: "cancel", command: 3 });
    expect(nextHolder(script)).toBe(2);
  });
});
