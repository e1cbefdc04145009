import type { RequestTime } from "../../../features/objects/stores/request.ts";
import { inTraceOnly, shareSpans, spanOf, type WorkSpan } from "../../../kernel/telemetry/span-context.ts";
import { monotonicNow } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { parseInfo } from "../client/info.ts";
import type { RedisAccess } from "./access.ts";
import { RedisFailure, unlessUnavailable } from "./failure.ts";
import { listOf, numberOf } from "./replies.ts";
import type { Commands } from "./script.ts";

/** How long to wait for replicas. After that the write is reported as failed, although it may have been applied. */
const REPLICAS_MS = 2_000;
/** How long to wait for the log. With `appendfsync everysec`, Redis puts off writing it for up to two seconds. */
const LOG_MS = 3_000;
const LOG_POLL_MS = 10;

const ACCEPT_LOSS = "Or accept the loss with the option `mayLoseStates: true`.";

/** The settings with which Redis answers a write only when it is on disk. */
const SYNC_SETTINGS = new Map([
  ["appendfsync", "always"],
  ["no-appendfsync-on-rewrite", "no"],
]);

export interface DurabilitySettings {
  readonly access: Pick<RedisAccess, "label" | "warn">;
  readonly mayLoseStates: boolean;
  readonly replicas: number;
}

interface UnconfirmedWrite {
  readonly span: WorkSpan | undefined;
  readonly timeoutMs: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Confirms the writes of one connection to one server: when they are on its disk, and on a replica while one is connected. `WAIT`
 * covers all earlier writes of its connection and blocks it, so the writes that are answered during one wait share the next.
 */
export class Durability {
  readonly #server: Commands;
  readonly #settings: DurabilitySettings;
  /** The commands that this server lacks or forbids. Each further try would add an entry to its ACL log. */
  readonly #unavailable = new Set<string>();
  /** Whether the server shows that it has `SYNC_SETTINGS`. Undefined until it has passed `checkSettings`. */
  #syncsEachWrite: boolean | undefined;
  /** True from a replica's acknowledgement until a wait has run out and no replica is connected. */
  #hadReplica = false;
  readonly #waiting: UnconfirmedWrite[] = [];
  #isRunning = false;

  constructor(server: Commands, settings: DurabilitySettings) {
    this.#server = server;
    this.#settings = settings;
  }

  /** @throws RedisFailure if the server shows that it answers writes before they are on disk */
  async checkSettings(request: RequestTime): Promise<void> {
    if (this.#settings.mayLoseStates) return;
    // Redis 6 takes only one pattern.
    const reply = await this.#ask(request, "CONFIG", "GET", "*appendfsync*");
    const words = Array.isArray(reply) ? reply.map(String) : [];
    for (const [name, safe] of SYNC_SETTINGS) {
      const value = words.includes(name) ? words[words.indexOf(name) + 1] : safe;
      if (value !== safe)
        throw this.#failure(
          `cannot keep objects. With \`${name} ${value}\`, it confirms writes before they are on disk, so a crash loses states. Run \`CONFIG SET ${name} ${safe}\`, and add \`${name} ${safe}\` to its configuration. ${ACCEPT_LOSS}`,
        );
    }
    this.#syncsEachWrite = words.includes("appendfsync");
  }

  /** Resolves when all writes that the server has answered are safe. @throws RedisFailure */
  confirm(request: RequestTime): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ span: spanOf(request), timeoutMs: request.timeoutMs, resolve, reject });
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.length > 0) {
      // Yield, so that writes whose replies came together share one wait.
      await undefined;
      const writes = this.#waiting.splice(0);
      const timeoutMs = LOG_MS + writes.reduce((longest, write) => Math.max(longest, write.timeoutMs), 0);
      try {
        // The current context is that of the write that started this loop.
        await inTraceOnly(shareSpans(writes.map(({ span }) => span)), async () => {
          await this.#waitForDisk({ timeoutMs });
          await this.#waitForReplicas({ timeoutMs });
        });
        for (const { resolve } of writes) resolve();
      } catch (error) {
        for (const { reject } of writes) reject(error);
      }
    }
    this.#isRunning = false;
  }

  async #waitForDisk(request: RequestTime): Promise<void> {
    // In a Redis Cluster, a write may have been redirected to a server that no check has seen.
    if (this.#syncsEachWrite === undefined) await this.checkSettings(request);
    if (this.#settings.mayLoseStates || this.#syncsEachWrite) return;
    const reply = await this.#ask(request, "WAITAOF", 1, 0, LOG_MS);
    if (reply === undefined ? await this.#waitForLogFile(request) : numberOf(listOf(reply)[0]) === 1) return;
    throw this.#failure(
      `did not have the state on disk after ${LOG_MS} ms. Check its disk, and set \`appendfsync always\`. ${ACCEPT_LOSS}`,
    );
  }

  /**
   * The most that a server without `CONFIG` and `WAITAOF` shows is that a write has left its buffer for the log file. The write then
   * survives a crash of Redis, and with `appendfsync always` also one of the machine.
   *
   * @returns false if that took too long
   */
  async #waitForLogFile(request: RequestTime): Promise<boolean> {
    this.#settings.access.warn(
      "It hides its `appendfsync`, and any other value than `always` loses states in a power failure. Allow `+config|get` or, since Redis 7.2, `+waitaof`. If you cannot, check the setting yourself.",
    );
    const endsAtMs = monotonicNow(realClock) + LOG_MS;
    let firstBytes: number | undefined;
    while (monotonicNow(realClock) < endsAtMs) {
      const fields = await this.#info(request, "persistence");
      const fileBytes = Number(fields.get("aof_current_size"));
      firstBytes ??= fileBytes;
      // Other clients may keep the buffer filled. Redis writes all of it at once, so it is enough that the file has grown.
      if ((fields.get("aof_buffer_length") ?? "0") === "0" || fileBytes > firstBytes) return true;
      await new Promise<void>((resolve) => realClock.after(LOG_POLL_MS, resolve));
    }
    return false;
  }

  async #waitForReplicas(request: RequestTime): Promise<void> {
    const { mayLoseStates, replicas } = this.#settings;
    if (replicas > 0) {
      const confirmed = await this.#wait(request, replicas);
      if (confirmed >= replicas) return;
      throw new RedisFailure(
        `Only ${confirmed} of ${replicas} Redis replicas had the state after ${REPLICAS_MS} ms.`,
      );
    }
    if (mayLoseStates) return;
    // A replica that has left is waited for once more. It may have been promoted, and a proxy may end this connection meanwhile.
    if (!this.#hadReplica && (await this.#onlineReplicas(request)).length === 0) return;
    if ((await this.#wait(request, 1)) > 0) {
      this.#hadReplica = true;
      return;
    }
    if (!(await this.#onlineReplicas(request)).every(isLoading))
      throw this.#failure(
        `has a replica that did not confirm the state within ${REPLICAS_MS} ms, so a failover would lose it. Repair the replica, or disconnect it with \`CLIENT KILL TYPE replica\`. ${ACCEPT_LOSS}`,
      );
    this.#hadReplica = false;
  }

  async #wait(request: RequestTime, replicas: number): Promise<number> {
    return numberOf(await this.#server.command(request, "WAIT", replicas, REPLICAS_MS));
  }

  /** Returns the line of `INFO` for each replica that has received its first copy of the data. */
  async #onlineReplicas(request: RequestTime): Promise<readonly string[]> {
    const fields = await this.#info(request, "replication");
    if (fields.get("role") === "slave")
      throw this.#failure("has become a replica, and may discard the state. Use its primary.");
    return [...fields.values()].filter((line) => line.includes("state=online"));
  }

  /** Empty if the server hides it, which `ServerChecks` warns about. */
  async #info(request: RequestTime, section: string): Promise<ReadonlyMap<string, string>> {
    return parseInfo(String((await this.#ask(request, "INFO", section)) ?? ""));
  }

  /** @returns undefined if the server lacks or forbids the command */
  async #ask(request: RequestTime, name: string, ...args: readonly (string | number)[]): Promise<unknown> {
    if (this.#unavailable.has(name)) return undefined;
    const reply = await this.#server.command(request, name, ...args).catch(unlessUnavailable);
    if (reply === undefined) this.#unavailable.add(name);
    return reply;
  }

  #failure(problem: string): RedisFailure {
    return new RedisFailure(`Redis ${this.#settings.access.label} ${problem}`);
  }
}

/**
 * True for a replica that is still loading its first copy, and so cannot take over. It has acknowledged nothing, but sends a sign of
 * life each second. A hung replica has sent none during the wait. Redis counts whole seconds, so a loading one may briefly look hung.
 */
function isLoading(line: string): boolean {
  return /\boffset=0,lag=[01]\b/.test(line);
}
