import { parseInfo } from "../../../clients/redis/info.ts";

/** The oldest supported Redis version. The scripts need effects replication. */
const OLDEST_VERSION = 6;

export interface ServerAssessment {
  /** Why the server must not be used for states. Undefined if it is acceptable. */
  readonly refusal: string | undefined;
  readonly warnings: readonly string[];
}

/** Checks a server's `INFO` output for settings that could lose states. */
export function assessServer(info: string): ServerAssessment {
  const fields = parseInfo(info);
  const warnings: string[] = [];
  const version = fields.get("redis_version");
  const policy = fields.get("maxmemory_policy");
  let refusal: string | undefined;
  if (version !== undefined && Number.parseInt(version, 10) < OLDEST_VERSION)
    refusal = `It runs Redis ${version}. Upgrade it to ${OLDEST_VERSION}.0 or later.`;
  else if (policy?.startsWith("allkeys-") === true)
    refusal = `It may delete states, because its maxmemory-policy is ${policy}. Set \`maxmemory-policy noeviction\`.`;
  if (policy === undefined)
    warnings.push(
      "Its maxmemory-policy is unknown. Make sure that it is noeviction, or it may delete states.",
    );
  // A `volatile-*` policy, the default of several hosted services, loses no state: only objects without a state have an expiry.
  if (policy?.startsWith("volatile-") === true)
    warnings.push(
      `Its maxmemory-policy is ${policy}. When it is full, it evicts objects that have no state yet, and their first save fails. Set \`maxmemory-policy noeviction\`.`,
    );
  if (fields.get("aof_enabled") === "0")
    warnings.push("It does not log its writes, so a restart can lose states. Set `appendonly yes`.");
  return { refusal, warnings };
}
