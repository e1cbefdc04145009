import type { StoreRequest } from "../../../features/objects/store.ts";
import { CachedCheck } from "../../../features/objects/stores/cached-check.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { parseInfo } from "../client/info.ts";
import type { RedisAccess } from "./access.ts";
import { RedisFailure } from "./failure.ts";
import { INFO, runScript } from "./script.ts";

/** How long a check is cached. `CONFIG SET`, a failover and a slot migration can all change the settings without notice. */
const VALID_MS = 2_000;

/** Checks the settings of each server that keeps states. */
export class ServerChecks {
  readonly #access: RedisAccess;
  /** One check per object type in a Redis Cluster, and otherwise a single check. */
  readonly #checks = new Map<string, CachedCheck>();
  #isForbidden = false;
  /** The connection on which the last check ran. */
  #connection: unknown;

  constructor(access: RedisAccess) {
    this.#access = access;
  }

  /**
   * @param prefix the key prefix of an object type, which selects the server in a cluster
   * @throws RedisFailure if the server cannot keep objects
   */
  ensure(prefix: string, request: StoreRequest): Promise<void> | undefined {
    if (this.#isForbidden) return undefined;
    const name = this.#access.mayBeCluster ? prefix : "";
    const check = getOrCreate(
      this.#checks,
      name,
      () => new CachedCheck((own) => this.#check(prefix, own), VALID_MS),
    );
    if (this.#access.connection !== this.#connection) check.reset();
    return check.ensure(request);
  }

  async #check(prefix: string, request: StoreRequest): Promise<void> {
    const { label } = this.#access;
    const commands = await this.#access.commands();
    let info: unknown;
    try {
      // Prefer a script, because a `Cluster` sends a keyless INFO to any server. Some servers forbid INFO in scripts, so fall
      // back.
      info = await runScript(commands, request, INFO, [prefix], []).catch(unlessForbidden);
      info ??= await commands.command(request, "INFO");
    } catch (error) {
      unlessForbidden(error);
      this.#isForbidden = true;
      return;
    }
    this.#connection = this.#access.connection;
    const { refusal, warnings } = assessServer(String(info));
    if (refusal !== undefined) throw new RedisFailure(`Redis ${label} cannot keep objects. ${refusal}`);
    for (const warning of warnings) this.#access.warn(warning);
  }
}

function unlessForbidden(error: unknown): undefined {
  if (error instanceof RedisFailure && error.code === "NOPERM") return undefined;
  throw error;
}

/** The oldest supported Redis version. The scripts need effects replication. */
const OLDEST_VERSION = 6;

interface ServerAssessment {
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
