import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { connect } from "nats";
import { expect, test } from "vitest";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { LONG_TTL_MS } from "../../support/strict/ttl.ts";

const run = promisify(execFile);

test("the CLI gets leases from a single JetStream server without a configured replica count", async () => {
  await using nats = await NatsServer.start({ jetstream: true });
  const { HOME = "", PATH = "" } = process.env;
  const leases = { ROLLCALL_LEASE_TTL_MS: String(LONG_TTL_MS), ROLLCALL_LEASE_MAX_BYTES: "1000000" };
  const env = { HOME, PATH, NATS_URL: nats.url, ...leases };
  const rollcall = (...words: string[]) =>
    run(process.execPath, ["dist/cli/main.js", ...words], { env, timeout: 60_000 });
  const print = "console.log(process.env.ROLLCALL_NAME, 'has', process.env.ROLLCALL_FENCING_TOKEN)";
  const words = ["register", "once", "--strict", "--", process.execPath, "-e", print];
  const first = await rollcall(...words);
  const second = await rollcall(...words);
  const token = ({ stdout }: { readonly stdout: string }) => Number(/^once has (\d+)$/m.exec(stdout)?.[1]);
  expect(token(second)).toBeGreaterThan(token(first));
  const client = await connect({ servers: nats.url });
  const stream = await (await client.jetstreamManager()).streams.info("rollcall-lease-default");
  await client.close();
  expect(stream.config.max_bytes).toBe(1_000_000);
  const { stdout } = await rollcall("doctor", "--json");
  const findings = JSON.parse(stdout) as readonly { readonly level: string; readonly what: string }[];
  expect(findings.filter(({ level }) => level === "fail")).toEqual([]);
  expect(stdout).toContain("JetStream is enabled");
  expect(stdout).toContain("JetStream default: ");
  expect(stdout).not.toContain("JetStream default: JetStream default");
});
