import type { StoreRequest } from "../../../features/objects/store.ts";
import { CachedCheck } from "../../../features/objects/stores/cached-check.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { parseInfo } from "../client/info.ts";
import type { RedisAccess } from "./access.ts";
import type { Durability } from "./durability.ts";
import { RedisFailure, unlessForbidden } from "./failure.ts";
import { type Commands, INFO, NOTHING, runScript } from "./script.ts";

/** How long a check is cached. `CONFIG SET`, a failover and a slot migration can all change the settings without notice. */
const VALID_MS = 2_000;

/** Checks the settings of each server that keeps states. */
export class ServerChecks {
  readonly #access: RedisAccess;
  readonly #mayLoseStates: boolean;
  /** One check per object type in a Redis Cluster, and otherwise a single check. */
  readonly #checks = new Map<string, CachedCheck>();
  readonly #durabilityOf: (server: Commands) => Durability;
  #isInfoForbidden = false;
  /** The connection on which the last check ran. */
  #connection: unknown;

  constructor(access: RedisAccess, mayLoseStates: boolean, durabilityOf: (server: Commands) => Durability) {
    this.#access = access;
    this.#durabilityOf = durabilityOf;
    this.#mayLoseStates = mayLoseStates;
  }

  /**
   * @param prefix the key prefix of an object type, which selects the server in a cluster
   * @throws RedisFailure if the server cannot keep objects
   */
  ensure(prefix: string, request: StoreRequest): Promise<void> | undefined {
    const name = this.#access.isCluster ? prefix : "";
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
    const servers = new Set<Commands>();
    const commands = (await this.#access.commands()).noting(servers);
    // Prefer a script, because a `Cluster` sends a keyless INFO to any server. Some servers forbid INFO in scripts, so fall back.
    let info: unknown;
    if (!this.#isInfoForbidden) {
      info = await runScript(commands, request, INFO, [prefix], []).catch(unlessForbidden);
      const [server = commands] = servers;
      info ??= await server.command(request, "INFO").catch(unlessForbidden);
    } else await runScript(commands, request, NOTHING, [prefix], []);
    this.#isInfoForbidden = info === undefined;
    this.#connection = this.#access.connection;
    const { refusal, warnings } = assessServer(String(info), this.#mayLoseStates);
    if (refusal !== undefined) throw new RedisFailure(`Redis ${label} cannot keep objects. ${refusal}`);
    for (const warning of warnings) this.#access.warn(warning);
    for (const server of servers) await this.#durabilityOf(server).checkSettings(request);
  }
}

/** The oldest supported Redis version. The scripts need effects replication. */
const OLDEST_VERSION = 6;

/** Checks a server's `INFO` output for settings that could lose states. With a `refusal`, the server must not be used. */
export function assessServer(info: string, mayLoseStates = false) {
  const fields = parseInfo(info);
  const warnings: string[] = [];
  const version = fields.get("redis_version");
  const policy = fields.get("maxmemory_policy");
  const isLogged = fields.get("aof_enabled");
  let refusal: string | undefined;
  if (version !== undefined && Number.parseInt(version, 10) < OLDEST_VERSION)
    refusal = `It runs Redis ${version}. Upgrade it to ${OLDEST_VERSION}.0 or later.`;
  else if (policy?.startsWith("allkeys-") === true)
    refusal = `It may delete states, because its maxmemory-policy is ${policy}. Set \`maxmemory-policy noeviction\`.`;
  else if (isLogged === "0" && !mayLoseStates)
    // A server that is only restarted with the new setting ignores its snapshot, and starts empty.
    refusal =
      "It does not log its writes, so a restart loses states. Run `CONFIG SET appendonly yes` and `CONFIG SET appendfsync always`, and then add both settings to its configuration. Or accept the loss with the option `mayLoseStates: true`.";
  if (policy === undefined || (isLogged === undefined && !mayLoseStates))
    warnings.push(
      "INFO does not show its settings. Make sure that it has `appendonly yes` and `maxmemory-policy noeviction`, and set the option `replicas` if it has any, or it may lose states.",
    );
  // A `volatile-*` policy, the default of several hosted services, loses no state: only objects without a state have an expiry.
  if (policy?.startsWith("volatile-") === true)
    warnings.push(
      `Its maxmemory-policy is ${policy}. When it is full, it evicts objects that have no state yet, and their first save fails. Set \`maxmemory-policy noeviction\`.`,
    );
  return { refusal, warnings };
}
