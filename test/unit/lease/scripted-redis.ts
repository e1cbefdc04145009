import { EventEmitter } from "node:events";

const GOOD_INFO = "redis_version:7.0.0\r\nmaxmemory_policy:noeviction\r\n";

interface HeldCommand {
  readonly name: string;
  readonly args: readonly unknown[];
  answer(value: unknown): void;
  refuse(message: string): void;
}

/** Stands in for the `ioredis` client. It answers the handshake itself, and holds lease requests until the test answers them. */
export class ScriptedRedis extends EventEmitter {
  static clients: ScriptedRedis[] = [];
  /** Answers by command, or by setting for `CONFIG GET`. An `Error` is an error reply. */
  readonly answers: Record<string, unknown>;
  readonly requests: HeldCommand[] = [];
  scriptLoads = 0;
  isClosed = false;

  constructor({ port }: { readonly port: number }) {
    super();
    this.answers = { INFO: `${GOOD_INFO}run_id:${port}\r\n`, EVAL: 1 };
    ScriptedRedis.clients.push(this);
  }

  async connect(): Promise<void> {}

  disconnect(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    queueMicrotask(() => this.emit("end"));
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
