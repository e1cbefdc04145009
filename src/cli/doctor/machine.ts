import { parseRedisAddress } from "../../drivers/redis/client/address.ts";
import type { Environment } from "../environment.ts";
import { type Finding, fail, ok, warn } from "./finding.ts";

const MIN_NODEJS_MAJOR = 20;

export function checkNodeVersion(version: string): Finding {
  const [major = 0] = version.replace(/^v/, "").split(".").map(Number);
  return major >= MIN_NODEJS_MAJOR
    ? ok("node", `Node.js ${version}`)
    : fail("node", `Node.js ${version}`, `Use version ${MIN_NODEJS_MAJOR} or later.`);
}

/** Warns if names, metadata and passwords go to Redis unencrypted. NATS is checked separately, using its servers' greetings. */
export function checkRedisEncryption({ redis }: Pick<Environment, "redis">): readonly Finding[] {
  const plain = (redis ?? [])
    .map(parseRedisAddress)
    .filter((address) => address !== undefined && !address.tls && !isLoopback(address.host))
    .map((address) => address?.text);
  if (plain.length === 0) return [];
  return [
    warn(
      "encryption",
      `The connections to Redis at ${plain.join(", ")} are not encrypted.`,
      "Unless the network itself is encrypted, enable TLS on the servers and use rediss:// instead of redis://.",
    ),
  ];
}

/** Checks only the literal host, because any other name could resolve anywhere. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || host === "[::1]" || /^127(?:\.\d{1,3}){3}$/.test(host);
}
