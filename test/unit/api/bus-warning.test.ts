import { expect, test } from "vitest";
import { busFromEnvironment, isDefaultBus } from "../../../src/api/bus-from-environment.ts";
import { busWarning } from "../../../src/api/launch.ts";
import { InvalidArgumentError } from "../../../src/kernel/errors/errors.ts";

const nowhere = (): boolean => false;

test.each([
  ["does not warn about a missing NATS URL when no environment variables are set", {}, false, undefined],
  [
    "does not warn about a blank NATS URL in development",
    { NODE_ENV: "development", NATS_URL: " " },
    false,
    undefined,
  ],
  [
    "warns if NATS_URL is set but no message bus is configured",
    { NATS_URL: "nats://a" },
    false,
    /NATS_URL is set, but startNode was given no bus\. Use startNode\(optionsFromEnv/,
  ],
  [
    "warns in production if no message bus is configured",
    { NODE_ENV: "production" },
    false,
    /startNode was given no bus\. Set NATS_URL and use/,
  ],
  [
    "warns in production if its message bus is configured from NATS_URL, but that is unset",
    { NODE_ENV: "production" },
    true,
    /: NATS_URL is not set\. If all nodes/,
  ],
  [
    "warns in Kubernetes if no message bus is configured",
    { KUBERNETES_SERVICE_HOST: "10.0.0.1" },
    false,
    /Nodes on other machines cannot find this node/,
  ],
])("a starting node %s", (_label, environment, isGiven, expected) => {
  const warning = busWarning(environment, isGiven, nowhere);
  if (expected === undefined) expect(warning).toBeUndefined();
  else expect(warning).toMatch(expected);
});

test("a Docker container is detected by its /.dockerenv file", () => {
  expect(busWarning({}, false, (path) => path === "/.dockerenv")).toMatch(/no bus/);
});

test("an unset NATS_URL is a warning for a container's own command, but not for a developer who works in one", () => {
  expect(busWarning({}, true, () => true, 18)).toMatch(/NATS_URL is not set/);
  expect(busWarning({}, true, () => true, 900)).toBeUndefined();
  expect(busWarning({}, true, nowhere, 18)).toBeUndefined();
});

test("busFromEnvironment uses NATS_URL, and falls back to the embedded bus without it", () => {
  const named = busFromEnvironment({ NATS_URL: " nats://127.0.0.1:4222, nats://127.0.0.1:4223,\n" });
  expect(named.kind).toBe("nats");
  expect(isDefaultBus(named)).toBe(false);
  const none = busFromEnvironment({ NATS_URL: "" });
  expect(none.kind).toBe("embedded");
  expect(isDefaultBus(none)).toBe(true);
  expect(busFromEnvironment({ ROLLCALL_BUS_PORT: "4300" })).toMatchObject({ kind: "embedded", port: 4300 });
  expect(() => busFromEnvironment({ ROLLCALL_BUS_PORT: "soon" })).toThrow(InvalidArgumentError);
  expect(() => busFromEnvironment({ NATS_URL: "nats://a:0" })).toThrow(InvalidArgumentError);
  expect(() => busFromEnvironment({ NATS_URL: "nats://a", NATS_CREDS: "/nowhere.creds" })).toThrow(/creds/);
});
