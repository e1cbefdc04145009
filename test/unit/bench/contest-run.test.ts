import { expect, test } from "vitest";
import { runInTurns } from "../../../bench/contest-run.ts";

test.each([
  ["all items of a complete round", {}, 1],
  ["the finished items of a round that ended early", { figure: 7, items: 250 }, 4],
])("the cost is divided by %s", async (_, findings, perItem) => {
  const cost = { cpuMicroseconds: 1_000, allocatedBytes: 2_000 };
  const crew = { open() {}, race: () => ({ beganMs: 0, endedMs: 1, findings, cost }) };
  const options = { items: 1_000, rounds: 1, warmsUp: false, alone: true, onRound() {} };
  const [outcome] = await runInTurns([crew as never], { better: "less", ours: {} } as never, options);
  expect(outcome?.cost).toMatchObject({
    cpuMicroseconds: { median: perItem },
    allocatedBytes: { median: 2 * perItem },
  });
});
