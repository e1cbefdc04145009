import { rmSync } from "node:fs";
import { afterEach, beforeEach, expect, test } from "vitest";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { redisLeases } from "../../../../src/redis.ts";
import { RealClock } from "../../../support/clocks/real-clock.ts";
import { eventually } from "../../../support/eventually.ts";
import { SilentServer } from "../../../support/servers/silent-server.ts";
import { RedisFixture } from "./leases-fixture.ts";

let fixture: RedisFixture;
beforeEach(() => {
  fixture = new RedisFixture();
});
afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

const SAVING =
  'If that fails, it refuses all writes, and all strict names are lost. Leases need no disk: set `save ""`';

test("Redis leases warn if the server is configured to block writes after a failed snapshot", async () => {
  const server = await fixture.server({ config: "save 3600 1" });
  const member = await fixture.member(redisLeases(server.url));
  expect(member.peer.warnings.join()).toContain(SAVING);
  rmSync(server.directory, { recursive: true });
  await server.ask("BGSAVE");
  await eventually(async () => /rdb_last_bgsave_status:err/.test(String(await server.ask("INFO"))));
  expect(await member.renew()).toMatchObject({
    kind: "failed",
    message: expect.stringMatching(/^MISCONF.*[^\d]$/),
  });
  expect(member.peer.warnings.at(-1)).toContain(
    "The server refuses all writes, because it cannot save its data to disk",
  );
  await server.ask("CONFIG", "SET", "save", "");
  expect(await member.renew()).toMatchObject({ kind: "kept" });
});

test.each([
  ["snapshots are off", 'save ""'],
  ["stop-writes-on-bgsave-error is off", "save 3600 1\nstop-writes-on-bgsave-error no"],
])("Redis leases do not warn that a failed snapshot would block writes if %s", async (_, config) => {
  const server = await fixture.server({ config });
  const member = await fixture.member(redisLeases(server.url));
  expect(member.peer.warnings.join()).not.toContain(SAVING);
});

test("Redis leases recheck a server's memory use and eviction policy while running", async () => {
  const server = await fixture.server();
  const warnings: string[] = [];
  const looks: (() => void)[] = [];
  let isConnected = false;
  const clock = new (class extends RealClock {
    override after(delayMs: number, run: () => void): () => void {
      if (delayMs < 60_000) return super.after(delayMs, run);
      looks.push(run);
      return () => undefined;
    }
  })();
  const links = redisLeases(server.url).open({
    clientName: "a",
    clock,
    random: new SeededRandom("a"),
    onConnected: () => {
      isConnected = true;
    },
    onDisconnected: () => {
      isConnected = false;
    },
    onReply: () => undefined,
    onWarning: (_server, message) => warnings.push(message),
  });
  try {
    await eventually(() => isConnected);
    const used = Number(/used_memory:(\d+)/.exec(String(await server.ask("INFO", "memory")))?.[1]);
    await server.ask("CONFIG", "SET", "maxmemory", `${Math.ceil(1.1 * used)}`);
    for (let look = 1; look <= 3; look += 1) {
      await eventually(() => looks.length === look);
      looks.at(-1)?.();
    }
    await eventually(() => looks.length === 4);
    expect(warnings.filter((warning) => warning.includes("more than 80 % of its maxmemory"))).toHaveLength(1);
    await server.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru");
    looks.at(-1)?.();
    await eventually(() => !isConnected);
    expect(warnings.at(-1)).toContain("The server may delete leases");
  } finally {
    await links.close();
  }
});

test("Redis leases reject a server that forbids INFO in scripts, such as Redis Enterprise", async () => {
  // Imitates the Redis Enterprise proxy, which supports INFO and scripts, but not INFO inside a script.
  const info = "redis_version:7.4.0\r\nrole:master\r\nrun_id:0a1b\r\nmaxmemory_policy:noeviction\r\n";
  const answers: Record<string, string> = {
    INFO: `$${info.length}\r\n${info}\r\n`,
    EVAL: ":0\r\n",
    CONFIG: "-ERR unknown command 'CONFIG'\r\n",
  };
  const standIn = await SilentServer.start({
    reply: (said) =>
      [...said.matchAll(/\*\d+\r\n\$\d+\r\n(\w+)\r\n/g)]
        .map(([, command = ""]) => answers[command.toUpperCase()] ?? "+OK\r\n")
        .join(""),
  });
  try {
    const warning = await fixture.warningOf(`redis://127.0.0.1:${standIn.port}`);
    expect(warning).toContain("Scripts on this server cannot use INFO");
  } finally {
    await standIn[Symbol.asyncDispose]();
  }
});
