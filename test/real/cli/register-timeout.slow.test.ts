import { expect, test } from "vitest";
import { Cli } from "../../support/cli/command.ts";
import { RunnerFixture } from "../../support/cli/runner-fixture.ts";
import { WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";

/** Long enough to reach the lease servers on a busy machine. */
const TIMEOUT = ["--timeout-ms", "3000"];

test.concurrent.each([
  ["name", [], undefined],
  ["strict name", ["--strict"], SHORT_TTL_MS],
])("register --timeout-ms exits with 5 if the %s stays taken", async (_kind, flags, ttlMs) => {
  await using fixture = await RunnerFixture.start(ttlMs);
  fixture.run("one", { flags: [...flags, "--timeout-ms", String(WAIT_TIMEOUT_MS)] });
  await fixture.journal.started(1);
  const other = fixture.run("two", { flags: [...flags, "--again", ...TIMEOUT] });
  expect(await other.ended(), other.stderr).toBe(5);
  expect(other.stderr).toContain('rollcall: Did not get the name "job" within 3000 ms.');
  expect(fixture.journal.starts).toHaveLength(1);
});

test.concurrent("register --timeout-ms exits with 4 without a quorum", async () => {
  await using fixture = await RunnerFixture.start(SHORT_TTL_MS);
  for (const server of fixture.leaseServers.slice(1)) await server.freeze();
  const runner = fixture.run("one", { flags: ["--strict", ...TIMEOUT] });
  expect(await runner.ended(), runner.stderr).toBe(4);
});

test.concurrent("register --timeout-ms does not limit the program", async () => {
  await using fixture = await RunnerFixture.start();
  await using runner = new Cli(["register", "job", ...TIMEOUT, "--", "sleep", "4"], fixture.variables);
  expect(await runner.ended(), runner.stderr).toBe(0);
});

test.concurrent("register refuses --timeout-ms with --no-wait", async () => {
  await using fixture = await RunnerFixture.start();
  const runner = fixture.run("one", { flags: ["--no-wait", ...TIMEOUT] });
  expect(await runner.ended()).toBe(2);
  expect(runner.stderr).toContain("cannot be used with option '--no-wait'");
});
