import type { RedisAddress } from "../client/address.ts";
import { type RedisConnection, toResult } from "../client/connection.ts";
import { parseInfo } from "../client/info.ts";
import { logIn } from "../client/login.ts";
import { SCRIPT } from "./script/script.ts";

/** The result of checking a server on a new connection. */
type ServerCheck =
  /** The server is usable. `process` uniquely identifies the server process. */
  { readonly kind: "ready"; readonly process: string; readonly warnings: readonly string[] } | Refused;

/** The server is not usable now. Usually an operator must act, and the message says how. */
interface Refused {
  readonly kind: "refused";
  readonly message: string;
}

const LOADING: Refused = {
  kind: "refused",
  message: "The server is still loading its data. The node tries again until it is ready.",
};

const HAS_REPLICAS = refused(
  "The server has replicas, so a failover could give a strict name two holders",
  "Use servers without replicas or failover, or use JetStream. To accept the risk, set acceptReplicas: true in redisLeases(), or ROLLCALL_LEASE_ACCEPT_REPLICAS=true",
);

/** A warning is logged when a server uses more than this fraction of its `maxmemory`. */
const MEMORY_WARNING_RATIO = 0.8;

/**
 * Checks that scripts can call `INFO`, as the lease script does on every request. A proxy may answer `INFO` on the connection
 * itself, so that proves nothing about scripts.
 */
const INFO_PROBE_SCRIPT = `
local info = redis.pcall('INFO', 'server')
return type(info) == 'string' and string.find(info, 'run_id:', 1, true) and 1 or 0
`;

/** The version that introduced `SET … KEEPTTL`. */
const OLDEST_VERSION = [6, 0] as const;

/**
 * Logs in, checks that the server is safe for leases, and loads the lease script.
 * @param onChecked called when the server has passed the checks, one round trip before the end
 */
export async function handshake(
  connection: RedisConnection,
  { acceptReplicas, address }: { readonly address: RedisAddress; readonly acceptReplicas: boolean },
  clientName: string,
  onChecked: () => void,
): Promise<ServerCheck> {
  // The commands are pipelined. The server replies in order.
  const loggingIn = logIn(connection, address);
  // The client name is only for operators. Managed servers may forbid this command.
  const named = toResult(connection.command("CLIENT", "SETNAME", clientName));
  const checking = look(connection, acceptReplicas);
  const pending = toResult(connection.command("EVAL", INFO_PROBE_SCRIPT, 0));
  const [login, checked, infoProbe] = [await loggingIn, await checking, await pending];
  await named;
  if (login.userError !== undefined) return { kind: "refused", message: login.userError };
  if (checked.kind === "refused") return checked;
  if (login.databaseError !== undefined) return { kind: "refused", message: login.databaseError };
  if (infoProbe.answer === 1) onChecked();
  // Load the script only after login: Redis disconnects a client that sends over 16 KiB before logging in, hiding the real error.
  const loaded = await toResult(connection.command("SCRIPT", "LOAD", SCRIPT));
  const scriptError = loaded.error ?? infoProbe.error;
  if (scriptError !== undefined) return refusedFor(scriptError);
  if (infoProbe.answer !== 1) {
    return refused(
      "Scripts on this server cannot use INFO, so nodes would not notice a restart or failover. This is a known limitation of Redis Enterprise and Redis Cloud",
      "Use your own Redis or Valkey servers",
    );
  }
  return login.warning === undefined
    ? checked
    : { ...checked, warnings: [login.warning, ...checked.warnings] };
}

/** Checks that the server is suitable. Nodes repeat it, as settings change and memory fills up. */
export async function look(connection: RedisConnection, acceptReplicas: boolean): Promise<ServerCheck> {
  const pending = ["save", "stop-writes-on-bgsave-error"].map((setting) =>
    toResult(connection.command("CONFIG", "GET", setting)),
  );
  const { answer, error } = await toResult(connection.command("INFO"));
  const [save, stopsWrites] = (await Promise.all(pending)).map((config) =>
    Array.isArray(config.answer) ? String(config.answer[1] ?? "") : "",
  );
  if (error !== undefined) return refusedFor(error);
  return checkInfo(String(answer), save !== "" && stopsWrites === "yes", acceptReplicas);
}

/**
 * Decides from the output of `INFO` whether the server is suitable.
 * @param dependsOnDisk true if the server saves to disk and refuses writes when saving fails. From `CONFIG GET`, if allowed.
 */
export function checkInfo(info: string, dependsOnDisk = false, acceptReplicas = false): ServerCheck {
  const fields = parseInfo(info);
  const version = fields.get("redis_version") ?? "";
  const [major = 0, minor = 0] = version.split(".").map(Number);
  const [oldestMajor, oldestMinor] = OLDEST_VERSION;
  if (fields.get("loading") === "1") return LOADING;
  if (!(major > oldestMajor || (major === oldestMajor && minor >= oldestMinor))) {
    const remedy = `Upgrade it to ${OLDEST_VERSION.join(".")} or later`;
    return refused(`The server runs Redis ${version === "" ? "of an unknown version" : version}`, remedy);
  }
  const mode = fields.get("redis_mode") ?? fields.get("server_mode");
  if (mode === "sentinel") {
    return refused("This is a Redis Sentinel, which stores no data", "Use the server that it watches");
  }
  if (mode === "cluster" || fields.get("cluster_enabled") === "1") {
    return refused(
      "The server belongs to a Redis Cluster, which can lose leases when it fails over",
      "Use independent servers with `cluster-enabled no`",
    );
  }
  if (fields.get("role") === "slave") {
    return refused(
      "The server is a replica",
      "Use its primary, or make it a primary with `REPLICAOF NO ONE` and delete the lease keys that it has copied",
    );
  }
  // A backup with `redis-cli --rdb` is listed as a replica too, but has no port. The lease script counts in the same way.
  const backups = info.match(/^slave\d+:.*,port=0,/gm)?.length ?? 0;
  if (!acceptReplicas && Number(fields.get("connected_slaves")) > backups) return HAS_REPLICAS;
  const policy = fields.get("maxmemory_policy");
  if (policy !== undefined && policy !== "noeviction") {
    return refused(
      `The server may delete leases, because its maxmemory-policy is ${policy}`,
      "Set `maxmemory-policy noeviction`, or use a separate server for leases",
    );
  }
  const warnings: string[] = [];
  if (policy === undefined) {
    warnings.push(
      "The maxmemory-policy of the server is unknown. Make sure that it is noeviction, or the server may delete leases.",
    );
  }
  const [used, maxMemory] = [Number(fields.get("used_memory")), Number(fields.get("maxmemory"))];
  if (maxMemory > 0 && used > MEMORY_WARNING_RATIO * maxMemory) {
    warnings.push(
      `The server uses more than ${100 * MEMORY_WARNING_RATIO} % of its maxmemory (${maxMemory} bytes). When it is full, it accepts no new strict names. Raise maxmemory.`,
    );
  }
  if (dependsOnDisk) {
    warnings.push(
      'The server saves its data to disk. If that fails, it refuses all writes, and all strict names are lost. Leases need no disk: set `save ""`, or `stop-writes-on-bgsave-error no`.',
    );
  }
  const process = fields.get("run_id");
  if (process === undefined) {
    return refused(
      "The INFO of this server has no run_id, so nodes would not notice a restart",
      "Use another server",
    );
  }
  return { kind: "ready", process, warnings };
}

/** Translates a Redis error reply into advice for the operator. */
export function refusedFor(error: string): Refused {
  if (error.startsWith("LOADING")) return LOADING;
  if (error.startsWith("MISCONF")) {
    return refused(
      "The server refuses all writes, because it cannot save its data to disk",
      'Repair the disk. Or set `save ""` and `appendonly no`, because leases need no disk',
    );
  }
  if (error.startsWith("NOAUTH")) {
    return refused(
      `The server needs a password: ${error}`,
      "Add it to the URL, as in redis://user:password@host:6379",
    );
  }
  if (error.startsWith("NOPERM") || /unknown command/i.test(error)) {
    return refused(
      `The server does not allow a command that nodes need: ${error}`,
      "docs/redis.md lists all that they need. Their keys contain the namespace, which is the cluster's name unless you set ROLLCALL_LEASE_NAMESPACE",
    );
  }
  return refused(`The server answered with an error: ${error}`, "Check its log");
}

function refused(what: string, remedy: string): Refused {
  return { kind: "refused", message: `${what}. ${remedy}.` };
}
