import { expect, test } from "vitest";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { checkNatsOptions } from "../../../src/clients/nats/options.ts";
import { parseRedisAddress } from "../../../src/drivers/redis/client/address.ts";

const SECRET = "Xq7swordfish9Z";

const natsLabels = (NATS_URL: string): string =>
  checkNatsOptions({ servers: readEnvironment({ NATS_URL }).nats })
    .servers.map(({ label }) => label)
    .join();

test.each([
  ["swordfish", "(hidden):4222"],
  ["s.Swordfish7", "(hidden):4222"],
  [`nats://${SECRET}`, "(hidden):4222"],
  [`nats://${"0f".repeat(16)}`, "(hidden):4222"],
  ["nats://sword#fish", "(hidden):4222"],
  ["nats://shop:a@sword,fish@h:1", "(hidden):4222,h:1"],
  ["nats://shop:1234,fish@h:1", "(hidden),h:1"],
  ["nats://a:1,nats://sword,fish,x@h:1", "a:1,(hidden):4222,(hidden):4222,h:1"],
  [
    "nats://nats,nats://a:b@nats-2/,Nats:1,localhost,nats.internal,::1",
    "nats:4222,nats-2:4222,Nats:1,localhost:4222,nats.internal:4222,[::1]:4222",
  ],
  ["nats://token@a:1,token@b:1", "a:1,b:1"],
])("the NATS address %j is displayed without any possible password", (url, labels) => {
  expect(natsLabels(url)).toBe(labels);
});

test.each([
  ["swordfish", "(hidden):6379"],
  [`redis://${SECRET}`, "(hidden):6379"],
  ["redis://shop:a/b#c@d,e@cache:1", "cache:1"],
  ["redis://cache/2", "cache:6379/2"],
  ["cache.internal", "cache.internal:6379"],
  ["[::1]", "[::1]:6379"],
])("the Redis address %j is displayed without any possible password", (url, text) => {
  expect(parseRedisAddress(url)?.text).toBe(text);
});
