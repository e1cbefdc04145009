import { SHARDS } from "../../../features/objects/shards.ts";
import type {
  Claimed,
  Key,
  KeyPage,
  KeyQuery,
  ObjectId,
  ObjectRecord,
  ObjectStore,
  StoreRequest,
} from "../../../features/objects/store.ts";
import { checkType, decodeKey, encodeId, TAKES_ANY_KEY } from "../../../features/objects/stores/id.ts";
import { withRequest } from "../../../features/objects/stores/request.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import type { Argument } from "../client/connection.ts";
import type { RedisAccess } from "./access.ts";
import { ServerChecks } from "./checks.ts";
import { Durability } from "./durability.ts";
import { RedisFailure } from "./failure.ts";
import type { KeyPrefix } from "./key-prefix.ts";
import { listKeys } from "./list.ts";
import type { RedisObjectsSettings } from "./options.ts";
import { bufferOf, claimOf, listOf, numberOf, oneOf } from "./replies.ts";
import { CLAIM, type Commands, DUE_SHARDS, KEY_PREFIX, PEEK, runScript, SAVE } from "./script.ts";

/**
 * Stores each object as a Redis hash. All keys of a type share a hash tag, so that the scripts also work on a Redis Cluster and
 * an alarm is set atomically with its state.
 */
export class RedisObjectStore implements ObjectStore, AsyncDisposable {
  readonly [TAKES_ANY_KEY] = true;
  readonly #access: RedisAccess;
  readonly #checks: ServerChecks;
  readonly #keyPrefix: KeyPrefix;
  readonly #durabilityOf: (server: Commands) => Durability;
  readonly #namespace: string;

  constructor({ access, keyPrefix, mayLoseStates, namespace, replicas }: RedisObjectsSettings) {
    this.#access = access;
    const servers = new WeakMap<Commands, Durability>();
    const durabilityOf = (server: Commands) =>
      getOrCreate(servers, server, () => new Durability(server, { access, mayLoseStates, replicas }));
    this.#checks = new ServerChecks(access, mayLoseStates, durabilityOf);
    this.#keyPrefix = keyPrefix;
    this.#durabilityOf = durabilityOf;
    this.#namespace = namespace;
  }

  async claim(
    id: ObjectId,
    token: bigint | undefined,
    storeRequest?: StoreRequest,
  ): Promise<Claimed | "superseded"> {
    const { key, type } = encodeId(id);
    const prefix = this.#prefixOf(type);
    const send: Send<unknown> = (commands, request) =>
      this.#keyPrefix.load(commands, request, CLAIM, `${prefix}state:${key}`, [`${token ?? ""}`]);
    return claimOf(await this.#write(prefix, storeRequest, 0, send));
  }

  async save(
    id: ObjectId,
    turn: bigint,
    seq: number,
    record: ObjectRecord | undefined,
    storeRequest?: StoreRequest,
  ): Promise<"saved" | "superseded"> {
    const { key, type } = encodeId(id);
    const prefix = this.#prefixOf(type);
    const keys = [`${prefix}state:${key}`, `${prefix}alarms:`];
    const args =
      record === undefined
        ? [`${turn}`, seq, key, "", ""]
        : [
            `${turn}`,
            seq,
            key,
            `${record.version} ${record.alarmMs ?? "-"} ${id.shard}`,
            bufferOf(record.state),
          ];
    const send: Send<unknown> = (commands, request) =>
      this.#access.isCluster
        ? saveInCluster(commands, request, keys, args, record?.alarmMs !== undefined)
        : runScript(commands, request, SAVE, keys, args);
    const reply = await this.#write(prefix, storeRequest, record?.state.length ?? 0, send);
    return oneOf(reply, "saved", "superseded");
  }

  async due(
    type: string,
    shard: number,
    beforeMs: number,
    limit: number,
    storeRequest?: StoreRequest,
  ): Promise<readonly { readonly key: Key; readonly atMs: number }[]> {
    const prefix = this.#prefixOf(checkType(type));
    const args = [`${prefix}alarms:${shard}`, "-inf", `(${beforeMs}`, "WITHSCORES", "LIMIT", 0, limit];
    const reply = await this.#read(prefix, storeRequest, (commands, request) =>
      commands.command(request, "ZRANGEBYSCORE", ...args),
    );
    const found = listOf(reply);
    return Array.from({ length: Math.ceil(found.length / 2) }, (_, index) => ({
      key: decodeKey(String(found[2 * index])),
      atMs: numberOf(found[2 * index + 1]),
    }));
  }

  async dueShards(type: string, beforeMs: number, storeRequest?: StoreRequest): Promise<readonly number[]> {
    const prefix = this.#prefixOf(checkType(type));
    const keys = [`${prefix}alarms:`, `${prefix}alarms:0`];
    try {
      const reply = await this.#read(prefix, storeRequest, (commands, request) =>
        runScript(commands, request, DUE_SHARDS, keys, [`(${beforeMs}`]),
      );
      return listOf(reply).map(numberOf);
    } catch (error) {
      if (!isMigrating(error)) throw error;
      return Array.from({ length: SHARDS }, (_, shard) => shard);
    }
  }

  async list(type: string, query: KeyQuery, storeRequest?: StoreRequest): Promise<KeyPage> {
    const prefix = this.#prefixOf(checkType(type));
    return this.#read(prefix, storeRequest, (commands, request) =>
      listKeys(commands, request, prefix, query),
    );
  }

  async read(id: ObjectId, storeRequest?: StoreRequest): Promise<ObjectRecord | undefined> {
    const { key, type } = encodeId(id);
    const prefix = this.#prefixOf(type);
    const reply = await this.#read(prefix, storeRequest, (commands, request) =>
      this.#keyPrefix.load(commands, request, PEEK, `${prefix}state:${key}`, []),
    );
    return (claimOf(listOf(reply)) as Claimed).record;
  }

  [Symbol.asyncDispose](): PromiseLike<void> {
    return this.#access[Symbol.asyncDispose]();
  }

  #read<T>(prefix: string, storeRequest: StoreRequest | undefined, send: Send<T>): Promise<T> {
    return withRequest(storeRequest, async (request) => {
      await this.#checks.ensure(prefix, request);
      return send(await this.#access.commands(), request);
    });
  }

  #write(
    prefix: string,
    storeRequest: StoreRequest | undefined,
    bytes: number,
    send: Send<unknown>,
  ): Promise<unknown> {
    const run = (request: StoreRequest): Promise<unknown> => {
      const write = async () => {
        const servers = new Set<Commands>();
        const reply = await send((await this.#access.commands()).noting(servers), request);
        for (const server of servers) await this.#durabilityOf(server).confirm(request);
        return reply;
      };
      const checked = this.#checks.ensure(prefix, request);
      if (checked === undefined) return write();
      // Do not send a claim that the caller has abandoned, because it would take the object from its next owner.
      return checked.then(() => request.signal.throwIfAborted()).then(write);
    };
    return withRequest(storeRequest, run, bytes);
  }

  #prefixOf(type: string): string {
    return `${this.#keyPrefix.used}${KEY_PREFIX}{${this.#namespace}/${type}}:`;
  }
}

type Send<T> = (commands: Commands, request: StoreRequest) => Promise<T>;

/**
 * While a slot migrates, Redis only runs scripts with a single key. That is enough for a save that leaves the alarm as it is. The
 * likelier form is tried first.
 */
async function saveInCluster(
  commands: Commands,
  request: StoreRequest,
  keys: readonly string[],
  args: readonly Argument[],
  hasAlarm: boolean,
): Promise<unknown> {
  const withAlarms = () => runScript(commands, request, SAVE, keys, args);
  let refusal: unknown;
  if (hasAlarm)
    try {
      return await withAlarms();
    } catch (error) {
      if (!isMigrating(error)) throw error;
      refusal = error;
    }
  const reply = await runScript(commands, request, SAVE, keys.slice(0, 1), args);
  if (String(reply) !== "alarm") return reply;
  if (hasAlarm) throw refusal;
  return withAlarms();
}

function isMigrating(error: unknown): boolean {
  return error instanceof RedisFailure && error.code === "TRYAGAIN";
}
