import { expect, test } from "vitest";
import type { Contestant, Round } from "../../../bench/contest.ts";
import { runContest, runInTurns } from "../../../bench/runner/contest-run.ts";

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

test("a reference that runs once skips the warm-up and is compared with every round", async () => {
  const raced: string[] = [];
  const race = ({ name }: Contestant, { items, number }: Round) => {
    raced.push(`${name} ${items}`);
    return { sent: {}, findings: { figure: number }, cost: {} };
  };
  const benchmark = {
    warmUpFactor: 5,
    ours: { name: "ours" },
    references: [{ name: "slow", runsOnce: true }],
  };
  const options = { items: 10, rounds: 2, warmsUp: true, alone: false, onRound() {} };
  const row = await runContest({ open() {}, race } as never, benchmark as never, options);
  expect(raced).toEqual(["ours 50", "ours 10", "slow 10", "ours 10"]);
  expect(row.references[0]?.ratios).toEqual([1, 2]);
});
