import { programOf } from "../../programs/program.ts";
import { OsProcess } from "../processes/os-process.ts";

const MAIN = new URL("../../../examples/phoenix-like-pubsub/main.ts", import.meta.url);

/** Runs the talk example as a user would: `main.ts` in its own process, with a child process per node. */
export class Talk extends OsProcess {
  private constructor(args: readonly string[], env: Readonly<Record<string, string>>) {
    const { NATS_URL: _others, ...own } = process.env;
    super([programOf(MAIN), ...args], { env: { ...own, ...env } });
  }

  /** Starts the example, and waits until it has printed its addresses. */
  static async start(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Talk> {
    const talk = new Talk(args, env);
    await talk.says(/Press Ctrl-C to stop (all nodes|it)\./);
    return talk;
  }

  /** Runs the example when it is expected to fail, and returns its exit code and output. */
  static async fail(args: readonly string[], env: Readonly<Record<string, string>> = {}) {
    const talk = new Talk(args, env);
    return { code: await talk.ended(), output: talk.output };
  }

  /** Returns a node's URL and OS process id, parsed from the example's output. */
  node(name: string): { readonly name: string; readonly url: string; readonly pid: number } {
    const [, url, pid] = new RegExp(`${name} +(\\S+) .*process (\\d+)`).exec(this.output) ?? [];
    if (url === undefined) throw new Error(`there is no ${name} in ${this.output}`);
    return { name, url, pid: Number(pid) };
  }

  /** Stops the example and its nodes with SIGTERM, as a service manager would. */
  end(): Promise<number | string | null> {
    if (!this.hasEnded) this.signal("SIGTERM");
    return this.ended();
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
  }
}
