import { type ClusterNode, type Pid, type Process, RollcallError } from "../../../src/index.ts";

/** The number of concurrent registrations. */
const AT_ONCE = 8;
/** The pause after each registration. Without it, the load would use a whole CPU while a test waits for a timeout. */
const PAUSE_MS = 25;
const GROUPS = 4;
/** After every this many joins, an earlier group member exits. */
const EXIT_EVERY = 5;

export interface LoadReport {
  /** The holder of each name, at the time its registration resolved. */
  readonly registered: Readonly<Record<string, Pid>>;
  /** The number of failed registrations, by error code. */
  readonly refused: Readonly<Record<string, number>>;
  /** The local members of each group that are still alive. */
  readonly joined: Readonly<Record<string, readonly Pid[]>>;
}

/** Background load: registers unique names and joins groups at a steady rate, until it is stopped. */
export class Load {
  readonly #node: ClusterNode;
  readonly #prefix: string;
  readonly #holder: Process;
  readonly #registered: Record<string, Pid> = {};
  readonly #refused: Record<string, number> = {};
  readonly #members: { readonly group: string; readonly process: Process }[] = [];
  readonly #under: readonly Promise<void>[];
  #names = 0;
  #stopped = false;

  constructor(node: ClusterNode, prefix: string) {
    this.#node = node;
    this.#prefix = prefix;
    this.#holder = node.spawn();
    this.#under = Array.from({ length: AT_ONCE }, () => this.#go());
  }

  /** The number of names registered so far. */
  get progress(): number {
    return Object.keys(this.#registered).length;
  }

  async end(): Promise<LoadReport> {
    this.#stopped = true;
    await Promise.all(this.#under);
    const joined: Record<string, Pid[]> = {};
    for (const { group, process } of this.#members) {
      joined[group] ??= [];
      if (!process.signal.aborted) joined[group].push(process.pid);
    }
    return { registered: this.#registered, refused: this.#refused, joined };
  }

  async #go(): Promise<void> {
    while (!this.#stopped) {
      this.#names += 1;
      const name = `${this.#prefix}-${this.#names}`;
      this.#joinOne(this.#names);
      try {
        const { pid } = await this.#node.names.register(name, this.#holder);
        this.#registered[name] = pid;
      } catch (error) {
        const code = error instanceof RollcallError ? error.code : String(error);
        this.#refused[code] = (this.#refused[code] ?? 0) + 1;
      }
      await new Promise((resolve) => void setTimeout(resolve, PAUSE_MS));
    }
  }

  #joinOne(index: number): void {
    const group = `crowd-${index % GROUPS}`;
    const process = this.#node.spawn();
    this.#node.groups.join(group, process);
    this.#members.push({ group, process });
    if (index % EXIT_EVERY === 0) this.#members[Math.floor(index / 2)]?.process.exit();
  }
}
