import { expect, test } from "vitest";
import { isAlive, type JournalLine } from "../../support/cli/journal.ts";
import { RunnerFixture } from "../../support/cli/runner-fixture.ts";
import { eventually } from "../../support/eventually.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";

const NAMES = ["one", "two", "three"] as const;
const STRICT = { flags: ["--strict"] };

test.concurrent("of three CLI instances competing for a lease, only one runs the job at a time", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  for (const name of NAMES) fixture.run(name, STRICT);
  let holder = await journal.started(1);
  for (const round of [2, 3]) {
    fixture.runnerOf(holder).signal("SIGKILL");
    const next = await journal.started(round);
    expect(tokenOf(next)).toBeGreaterThan(tokenOf(holder));
    expect(next.of).not.toBe(holder.of);
    holder = next;
  }
  const { length } = journal.lines;
  await eventually(() => journal.lines.length > length + 50);
  expect(journal.overlaps).toStrictEqual([]);
  expect(journal.lines.some(({ kind }) => kind === "asked")).toBe(false);
});

test.concurrent("if the CLI instance that holds a lease is paused, its job is killed before another instance starts the job", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  for (const name of NAMES) fixture.run(name, { ...STRICT, mode: "stubborn" });
  const first = await journal.started(1);
  const stopped = fixture.runnerOf(first);
  stopped.signal("SIGSTOP");
  const second = await journal.started(2);
  expect(second.alive).toStrictEqual([]);
  expect(tokenOf(second)).toBeGreaterThan(tokenOf(first));
  // The command got a termination request before it was killed.
  expect(journal.lines.some(({ kind, pid }) => kind === "asked" && pid === first.pid)).toBe(true);
  stopped.signal("SIGCONT");
  expect(await stopped.ended()).toBe(5);
  expect(stopped.stderr).toContain('lost the name "job"');
  expect(journal.starts).toHaveLength(2);
  expect(journal.overlaps).toStrictEqual([]);
});

test.concurrent("the CLI's job runner, given --again, restarts its job after regaining a lost lease", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  fixture.run("one", { flags: ["--strict", "--again"] });
  const first = await journal.started(1);
  fixture.run("two", STRICT);
  const runner = fixture.runnerOf(first);
  runner.signal("SIGSTOP");
  const second = await journal.started(2);
  runner.signal("SIGCONT");
  await runner.says('lost the name "job"');
  fixture.runnerOf(second).signal("SIGTERM");
  const third = await journal.started(3);
  expect([first.of, second.of, third.of]).toStrictEqual(["one", "two", "one"]);
  expect(await fixture.runnerOf(second).ended()).toBe(3);
  expect(journal.overlaps).toStrictEqual([]);
});

test.concurrent("killing the watchdog process that supervises a CLI job stops the job, and another instance gets the lease", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  for (const name of NAMES.slice(0, 2)) fixture.run(name, { ...STRICT, mode: "stubborn" });
  const first = await journal.started(1);
  process.kill(first.ppid, "SIGKILL");
  const second = await journal.started(2);
  expect(isAlive(first.pid)).toBe(false);
  expect(await fixture.runnerOf(first).ended()).toBe(137);
  expect(tokenOf(second)).toBeGreaterThan(tokenOf(first));
  expect(journal.overlaps).toStrictEqual([]);
});

test.concurrent("the CLI kills its job when it loses the lease, even if its watchdog process is frozen", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  const runner = fixture.run("one", { ...STRICT, mode: "stubborn" });
  const first = await journal.started(1);
  process.kill(first.ppid, "SIGSTOP");
  for (const server of fixture.leaseServers.slice(0, 2)) server.signal("SIGSTOP");
  expect(await runner.ended()).toBe(5);
  expect(isAlive(first.pid)).toBe(false);
  expect(isAlive(first.ppid)).toBe(false);
});

test.concurrent("the CLI stops its job before the lease expires when most lease servers are unreachable", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  const runner = fixture.run("one", STRICT);
  await journal.started(1);
  for (const server of fixture.leaseServers.slice(0, 2)) server.signal("SIGSTOP");
  expect(await runner.ended()).toBe(5);
  const kinds = journal.lines.map(({ kind }) => kind).filter((kind) => kind !== "tick");
  expect(kinds).toStrictEqual(["start", "asked", "end"]);
});

test.concurrent("the CLI's job runner, given --no-wait, exits with 5 if another process holds the lease", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  const { journal } = fixture;
  fixture.run("one", STRICT);
  await journal.started(1);
  const other = fixture.run("two", { flags: ["--strict", "--no-wait"] });
  expect(await other.ended()).toBe(5);
  expect(other.stderr).toContain('rollcall: The name "job" is held by one@');
  expect(journal.starts).toHaveLength(1);
});

function tokenOf({ token }: JournalLine): bigint {
  expect(token).toMatch(/^\d+$/);
  return BigInt(token ?? 0);
}
