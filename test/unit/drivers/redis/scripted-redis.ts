import { Redis } from "ioredis";
import { onTestFinished, vi } from "vitest";

const GOOD_INFO = "redis_version:7.0.0\r\nmaxmemory_policy:noeviction\r\n";

interface HeldCommand {
  readonly name: string;
  readonly args: readonly unknown[];
  answer(value: unknown): void;
  refuse(message: string): void;
}

/** Stands in for the socket of an `ioredis` client. It answers the handshake itself, and holds lease requests until the test answers them. */
class ScriptedRedis {
  readonly redis: Redis;
  /** The replies, keyed by command, or by setting for `CONFIG GET`. An `Error` is an error reply. */
  readonly answers: Record<string, unknown>;
  readonly requests: HeldCommand[] = [];
  scriptLoads = 0;
  isClosed = false;

  constructor(redis: Redis) {
    this.redis = redis;
    this.answers = { INFO: `${GOOD_INFO}run_id:${redis.options.port}\r\n`, EVAL: 1 };
  }

  disconnect(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    queueMicrotask(() => this.redis.emit("end"));
  }

  callBuffer(name: string, args: readonly unknown[]): Promise<unknown> {
    return new Promise((answer, reject) => {
      const refuse = (message: string) => reject(Object.assign(new Error(message), { name: "ReplyError" }));
      if (name === "SCRIPT") this.scriptLoads += 1;
      if (name.startsWith("EVAL") && args[1] === 1) {
        this.requests.push({ name, args: args.slice(2), answer, refuse });
        return;
      }
      const value = this.answers[name === "CONFIG" ? String(args[1]) : name];
      if (value instanceof Error) refuse(value.message);
      else answer(value);
    });
  }
}

/** Scripts every client that connects during this test, so that none opens a socket. Returns them in order. */
export function scriptRedis(): readonly ScriptedRedis[] {
  const clients: ScriptedRedis[] = [];
  const spy = vi.spyOn(Redis.prototype, "connect").mockImplementation(async function (this: Redis) {
    const client = new ScriptedRedis(this);
    clients.push(client);
    Object.assign(this, {
      disconnect: client.disconnect.bind(client),
      callBuffer: client.callBuffer.bind(client),
    });
  });
  onTestFinished(() => spy.mockRestore());
  return clients;
}
