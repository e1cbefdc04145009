import { expect, test } from "vitest";
import { UnauthorizedError } from "../../../src/index.ts";
import { COMMAND } from "../../../src/kernel/internal-symbols.ts";
import { Shells } from "../../support/clusters/shells.ts";

const [OLD, NEW] = ["old secret", "new secret"];

test.each([
  ["another secret", OLD, NEW],
  ["no secret", OLD, undefined],
  ["the only secret", undefined, NEW],
  ["only their second secret", [NEW, OLD], OLD],
])("nodes with %s refuse to start, even if they start together", async (_, running, secret) => {
  const shells = new Shells("other secret");
  const a = await shells.start("a", { secret: running });
  const starts = ["b", "c"].map((name) => shells.begin(name, { secret }).catch((error: unknown) => error));
  for (const error of await shells.until(Promise.all(starts), 3_500)) {
    expect(error).toBeInstanceOf(UnauthorizedError);
    expect(String(error)).toContain("ROLLCALL_SECRET");
    expect(String(error)).toContain(a.id);
  }
  expect(a.nodes()).toHaveLength(1);
});

test("a node that skips a step of a change of secret refuses to start", async () => {
  const shells = new Shells("skipped step");
  await shells.start("a", { secret: OLD });
  await expect(shells.start("b", { secret: [NEW, OLD] })).rejects.toThrow("another secret");
});

test("a change of secret in steps keeps one cluster", async () => {
  const shells = new Shells("rotation");
  let former = await shells.start("first", { secret: OLD });
  for (const [step, secret] of [[OLD, NEW], [NEW, OLD], [NEW]].entries()) {
    const next = await shells.start(`step-${step}`, { secret });
    expect(next.nodes()).toHaveLength(2);
    await shells.until(former.stop());
    former = next;
  }
});

test.each([0, 1, 50, 250, 299, 310])(
  "of two secrets that start %i ms apart, at most one runs",
  async (ms) => {
    const shells = new Shells(`together ${ms}`);
    const first = shells.begin("a", { secret: OLD });
    await shells.run(ms);
    const results = await shells.until(
      Promise.allSettled([first, shells.begin("b", { secret: NEW })]),
      4_000,
    );
    expect(results.map(({ status }) => status)).toContain("rejected");
  },
);

test("a node with another secret does not stop the start of a proper node", async () => {
  const shells = new Shells("stray");
  const stray = await shells.start("stray", { secret: NEW });
  shells.network.partition([["stray"], ["a", "b"]]);
  await shells.start("a", { secret: OLD });
  shells.network.heal();
  const b = await shells.start("b", { secret: OLD });
  await shells.run(10_000);
  expect([b.nodes().length, stray.nodes().length]).toEqual([2, 1]);
  expect(b.stats().frames.dropped.mac).toBeGreaterThan(0);
});

const AS_COMMAND: object = { [COMMAND]: true };

test.each([
  ["no secret", "ops", AS_COMMAND],
  ["an old secret", "ops", { ...AS_COMMAND, secret: OLD }],
  ["only the nodes' second secret", "ops", { ...AS_COMMAND, secret: "second secret" }],
  ["no secret and no mark in its id", "rollcall-cli-laptop", {}],
])("nodes start beside a command with %s", async (_, name, options) => {
  const shells = new Shells("forgotten command");
  await shells.start(name, options);
  const starts = ["a", "b"].map((each) => shells.begin(each, { secret: [NEW, "second secret"] }));
  for (const node of await shells.until(Promise.all(starts), 15_000))
    expect(node.nodes().map((each) => each.name)).toEqual(["a", "b"]);
});

test("a command with the same wrong secret does not let a node start", async () => {
  const shells = new Shells("command agrees");
  await shells.start("ops", { ...AS_COMMAND, secret: OLD });
  const a = await shells.until(shells.begin("a", { secret: NEW }), 15_000);
  for (const name of ["b", "c", "d"]) await expect(shells.start(name, { secret: OLD })).rejects.toThrow(a.id);
});
