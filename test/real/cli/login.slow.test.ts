import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { nkeys } from "nats";
import { afterAll, expect, test } from "vitest";
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const directory = mkdtempSync(join(tmpdir(), "rollcall-login-"));
const pair = nkeys.createUser();
const NATS_NKEY = join(directory, "user.nk");
writeFileSync(NATS_NKEY, `${new TextDecoder().decode(pair.getSeed())}\r\n`);

afterAll(() => rmSync(directory, { recursive: true }));

test.each([
  ["a password", 'user: shop, password: "a/b, c"', { NATS_USER: "shop", NATS_PASSWORD: "a/b, c" }],
  ["a token", "token: hunter2", { NATS_USER: "hunter2" }],
  ["an NKey file", `users: [{ nkey: ${pair.getPublicKey()} }]`, { NATS_NKEY }],
])("the bus, leases and doctor log in with %s from the environment", async (_name, users, login) => {
  await using server = await NatsServer.start({ jetstream: true, config: `authorization { ${users} }` });
  const variables = { ...login, NATS_URL: server.url, ROLLCALL_LEASES: "jetstream", LOG_LEVEL: "error" };
  await using node = await startNode(optionsFromEnvironment(variables));
  expect(await node.strictNames.withLock("job", () => "ran")).toBe("ran");
  expect(await rollcallInProcess(["doctor", "--json"], variables)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("JetStream is enabled for this account, and the stream"),
  });
});
