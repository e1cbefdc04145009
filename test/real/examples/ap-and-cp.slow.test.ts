import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { Timeline } from "../../../examples/ap-and-cp/timeline.ts";
import { programOf } from "../../programs/program.ts";
import { OsProcess } from "../../support/processes/os-process.ts";

/**
 * The command that the npm script runs after the build. These settings make Node.js load the built package instead of
 * the sources.
 */
const COMMAND = ["--tsconfig", "tsconfig.build.json", "examples/ap-and-cp/main.ts"];
/** The interval between two lease renewals. */
const STALL_MS = 650;
const MAIN = new URL("../../../examples/ap-and-cp/main.ts", import.meta.url);
const AS_SCRIPT = ["node_modules/tsx/dist/cli.mjs", ...COMMAND];

/** A temporary folder for `--out`. */
class OutputFolder implements Disposable {
  readonly path = mkdtempSync(join(tmpdir(), "ap-and-cp-"));

  /** The timelines of the available (AP) and the strict (CP) name. */
  get records(): readonly [Timeline, Timeline] {
    return JSON.parse(readFileSync(join(this.path, "timeline.json"), "utf8")) as [Timeline, Timeline];
  }

  [Symbol.dispose](): void {
    rmSync(this.path, { recursive: true, force: true });
  }
}

// Runs concurrently, because each round waits for twelve seconds.
describe.concurrent("the availability-versus-consistency example", () => {
  test("the npm script that starts the network partition example runs the built package", () => {
    const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as { scripts: object };
    expect(scripts).toMatchObject({
      "example:ap-and-cp": `npm run --silent build && tsx ${COMMAND.join(" ")}`,
    });
  });

  test("the network partition example prints and saves a timeline for both its AP and CP modes", async () => {
    using out = new OutputFolder();
    await using example = new OsProcess([...AS_SCRIPT, "--once", "--out", out.path]);
    expect(await example.ended(), example.output).toBe(0);
    const [, available = "", strict = ""] = example.output.split(/^(?:Names|Strict names) \(/m);
    expect(available).toMatch(/^west-\d +.*XXX/m);
    expect(available).toMatch(/^east-1 +.*XXX/m);
    expect(strict).toMatch(/^west-\d +.*█/m);
    expect(strict).not.toMatch(/^(?:east|west)-\d +.*XX/m);
    expect(example.output).not.toContain("\u001b[");

    const [ap, cp] = out.records;
    expect([ap.kind, cp.kind]).toEqual(["available", "strict"]);
    expect([cp.cutMs, cp.healMs]).toEqual([ap.cutMs, ap.healMs]);
    expectTwoThenOne(ap);
    expectNeverTwo(cp);
    // The strict holder started on the minority side, so the name had to move.
    const [first, ...later] = cp.holdings;
    expect(first).toMatchObject({ node: "east-1", end: "leaseLost" });
    expect(later.map(({ node }) => node)).toContainEqual(expect.stringMatching(/^west-/));
    expect(cp.refusals.map(({ node }) => node.slice(0, 5))).toContain("east-");
    // The printed tokens match the recorded ones.
    for (const { token } of cp.holdings) expect(example.output).toContain(`with token ${token}`);
  });

  test("in the network partition example, a job that holds a lease keeps running on the majority side", async () => {
    using out = new OutputFolder();
    await using example = new OsProcess([programOf(MAIN), "--out", out.path]);
    await example.says("Round 3");
    const [ap, cp] = out.records;
    example.signal("SIGINT");
    expect(await example.ended(), example.output).toBe(130);
    expectTwoThenOne(ap);
    expectNeverTwo(cp);
    expect(cp.holdings[0]?.node).toBe("west-1");
    // A process that stalled for most of a lease may have lost it, with or without a partition.
    if (cp.stallMs < STALL_MS) expect(cp.holdings).toMatchObject([{ end: "stillRunning" }]);
  });

  test("the network partition example prints its usage when given an unknown option", async () => {
    await using example = new OsProcess([programOf(MAIN), "--twice"]);
    expect([await example.ended(), example.output]).toEqual([
      2,
      expect.stringContaining("Usage: npm run example:ap-and-cp"),
    ]);
  });
});

/** Expects one holder on each side during the partition, and a single holder at the end. */
function expectTwoThenOne({ cutMs, endMs, healMs, holdings, ticks }: Timeline): void {
  const [east, west] = ["east-", "west-"].map((side) =>
    holdings.find(({ node, fromMs, toMs }) => node.startsWith(side) && fromMs < healMs && toMs > cutMs),
  );
  expect(Math.max(east?.fromMs ?? Number.NaN, west?.fromMs ?? Number.NaN)).toBeLessThan(healMs);
  expect(Math.min(east?.toMs ?? Number.NaN, west?.toMs ?? Number.NaN)).toBeGreaterThan(healMs);
  expect(new Set(ticks.map(({ number }) => number)).size).toBeLessThan(ticks.length);
  expect(holdings.filter(({ toMs }) => toMs === endMs)).toHaveLength(1);
  expect(holdings.some(({ end }) => end === "nameClash")).toBe(true);
}

function expectNeverTwo({ holdings, ticks }: Timeline): void {
  const inOrder = [...holdings].sort((left, right) => left.fromMs - right.fromMs);
  expect(inOrder.length).toBeGreaterThan(0);
  for (const [index, next] of inOrder.entries()) {
    const before = inOrder[index - 1];
    if (before === undefined) continue;
    expect(next.fromMs).toBeGreaterThanOrEqual(before.toMs);
    expect(BigInt(next.token ?? 0)).toBeGreaterThan(BigInt(before.token ?? 0));
  }
  expect(ticks.length).toBeGreaterThan(20);
  expect(new Set(ticks.map(({ number }) => number)).size).toBe(ticks.length);
}
