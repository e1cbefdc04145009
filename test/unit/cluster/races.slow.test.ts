import { beforeAll, expect, test } from "vitest";
import { repeated } from "../marathon.ts";
import { useShortStacks } from "../short-stacks.ts";
import { NameRace, type RaceReport } from "./name-race.ts";

useShortStacks();

const SEEDS = Array.from({ length: repeated(2) }, (_, index) => `race-${index}`);
const ROUNDS = 200;
/** The longest frame delays: one for a local network, and one for an intercontinental link. */
const MOST_DELAYS_MS = [4, 80];

/** Races without partition or crash. Unlike the simulator, this checks that every transfer and release succeeds. */
const reports: RaceReport[] = [];

beforeAll(() => {
  for (const [index, seed] of SEEDS.entries()) {
    const mostDelayMs = MOST_DELAYS_MS[index % MOST_DELAYS_MS.length] ?? 1;
    reports.push(new NameRace(seed, mostDelayMs).run(ROUNDS));
  }
});

test(`the name race simulation runs at least ${SEEDS.length * ROUNDS} rounds, with handovers and node churn`, () => {
  expect(reports.length).toBe(SEEDS.length);
  for (const report of reports) {
    expect(report.rounds).toBeGreaterThanOrEqual(ROUNDS);
    expect(Math.min(report.transfers, report.takeovers)).toBeGreaterThan(ROUNDS / 10);
    expect(report.visits).toBeGreaterThan(ROUNDS / 100);
  }
});

test("each race for a name has exactly one winner, and every handover and release succeeds", () => {
  expect(reports.flatMap(({ faults }) => faults)).toEqual([]);
});

test("a name never appears free while it is transferred or taken over", () => {
  expect(reports.flatMap(({ gaps }) => gaps)).toEqual([]);
});

test("a replaced name registration never reappears on any node", () => {
  expect(reports.flatMap(({ staleReads }) => staleReads)).toEqual([]);
});

test("name races, handovers, joins and leaves cause no clash, process exit or false node failure", () => {
  expect(reports.map(({ clashes, exits }) => clashes + exits)).toEqual(SEEDS.map(() => 0));
  expect(reports.flatMap(({ downs }) => downs)).toEqual([]);
});
