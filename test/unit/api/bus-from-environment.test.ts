import { expect, test } from "vitest";
import { readClusterVariables } from "../../../src/api/environment.ts";
import { busFromEnvironment, embeddedBus, optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { type EnvVariables, readVariable } from "../../../src/kernel/environment/variables.ts";
import { freePort } from "../../support/network/free-port.ts";

test("busFromEnvironment uses NATS_URL, and falls back to the embedded bus without it", () => {
  expect(busFromEnvironment({ NATS_URL: " nats://127.0.0.1:4222, nats://127.0.0.1:4223,\n" }).kind).toBe(
    "nats",
  );
  expect(busFromEnvironment({ NATS_URL: "", ROLLCALL_SECRET: "short" }).kind).toBe("embedded");
  expect(busFromEnvironment({ ROLLCALL_BUS_PORT: "4300" })).toMatchObject({ kind: "embedded", port: 4300 });
});

test.each([
  [{ ROLLCALL_BUS_PORT: "soon" }, /^ROLLCALL_BUS_PORT is "soon"/],
  [{ NATS_URL: "," }, /^NATS_URL/],
  [{ NATS_URL: "nats://a,nats://me:hunter2@b:0" }, /^NATS_URL .* Server 2 .* port from 1 to 65535/],
  [{ NATS_URL: "nats://me:hunter2/x@a" }, /^NATS_URL .* %2F for a slash/],
  [{ NATS_URL: "nats://me:hunter2%@a" }, /^NATS_URL .* %25 for a percent sign/],
  [{ NATS_URL: "nats://me:hunter2,x@a" }, /^NATS_URL .* comma in a password as %2C/],
])("the error for %j has the reason, and no password", (variables, reason) => {
  for (const read of [busFromEnvironment, optionsFromEnvironment]) {
    expect(() => read(variables)).toThrow(reason);
    expect(() => read(variables)).not.toThrow("hunter2");
  }
});

test.each([
  [{ NATS_URL: "a", NATS_KEY: "hunter2" }, /^Cannot use NATS_KEY/],
  [{ NATS_URL: "a", ROLLCALL_NATS_TLS_FIRST: "maybe" }, /true or false/],
  [{ NATS_URL: "a", NATS_CREDS: "/nowhere.creds" }, /^NATS_CREDS is "\/nowhere.creds"/],
  [{ NATS_URL: "a", NATS_NKEY: "/nowhere.nk" }, /^NATS_NKEY is "\/nowhere.nk"/],
  [{ NATS_URL: "a", NATS_NKEY: "package.json" }, /^NATS_NKEY .* file with an NKey seed/],
  [{ NATS_URL: "a", NATS_NKEY: "SUhunter2" }, /^NATS_NKEY .* the path of/],
  [{ NATS_URL: "a", NATS_PASSWORD: "hunter2" }, /^NATS_PASSWORD must be set together with NATS_USER/],
])("%j fails only a node that uses NATS from the variables", async (variables, reason) => {
  expect(() => busFromEnvironment(variables)).toThrow(reason);
  expect(() => busFromEnvironment(variables)).not.toThrow("hunter2");
  await expect(startNode(optionsFromEnvironment(variables))).rejects.toThrow(reason);

  const port = await freePort();
  const own = { bus: embeddedBus({ port }), failureDetection: { discoveryMs: 0 } };
  const withLeases = optionsFromEnvironment({ ...variables, ROLLCALL_LEASES: "jetstream" });
  await expect(startNode({ ...withLeases, ...own })).rejects.toThrow(reason);
  await using first = await startNode({ ...optionsFromEnvironment(variables), ...own });
  const embedded = optionsFromEnvironment({ ...variables, NATS_URL: "", ROLLCALL_BUS_PORT: `${port}` });
  await using second = await startNode({ ...embedded, failureDetection: own.failureDetection });
  expect(second.nodes().map(({ id }) => id)).toContain(first.id);
});

test.each<[EnvVariables, object]>([
  [
    { NATS_USER: "me", NATS_PASSWORD: '" p"\n', NATS_CREDS: "a.creds" },
    { user: "me", pass: '" p"' },
  ],
  [{ NATS_CREDS: "a.creds", NATS_NKEY: "a.nk", NATS_USER: "t" }, { credentialsFile: "a.creds" }],
  [{ NATS_USER: "t", NATS_PASSWORD: "" }, { token: "t" }],
  [{ NATS_TOKEN: "t" }, { token: "t" }],
  [{ NATS_URL: "nats://me:p@a", NATS_USER: "other", NATS_PASSWORD: "p" }, {}],
  [{ NATS_URL: "nats://me:p@a", NATS_PASSWORD: "p" }, {}],
  [{ NATS_URL: "", NATS_NKEY: "a.nk" }, {}],
])("the login variables %j mean %j", (variables, login) => {
  const { natsLogin } = readClusterVariables((name) => readVariable({ NATS_URL: "a", ...variables }, name));
  expect(natsLogin).toStrictEqual(login);
});
