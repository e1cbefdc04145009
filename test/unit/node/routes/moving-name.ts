import type { ClusterNode, Lease, Pid, Process, Singleton } from "../../../../src/index.ts";
import type { Simulation } from "../../../../src/testing.ts";

export type Kind = "name" | "strict name" | "singleton" | "strict singleton";
export type Holder = "old" | "new";
export interface Message {
  readonly sender: string;
  readonly id: number;
}

export const STOP_MS = 100;

/** One name of any kind, with its old and new holder. Each holder records its messages, and answers with "old" or "new". */
export class MovingName {
  readonly name: string;
  readonly isStrict: boolean;
  readonly isSingleton: boolean;
  readonly address: { name: string } | { strictName: string };
  readonly received: Record<Holder, Message[]> = { old: [], new: [] };
  readonly jobs = new Map<ClusterNode, Singleton>();
  readonly pids: Partial<Record<Holder, Pid | undefined>> = {};
  readonly processes: Partial<Record<Holder, Process>> = {};
  readonly leases: Partial<Record<Holder, Lease>> = {};
  readonly #sim: Simulation;
  #lastId = 0;

  constructor(sim: Simulation, kind: Kind, name: string) {
    this.#sim = sim;
    this.name = name;
    this.isStrict = kind.startsWith("strict");
    this.isSingleton = kind.endsWith("singleton");
    this.address = this.isStrict ? { strictName: name } : { name };
  }

  newMessage(node: ClusterNode): Message {
    this.#lastId += 1;
    return { sender: node.name, id: this.#lastId };
  }

  /** Resolves as soon as the node has got the name. */
  async acquire(node: ClusterNode, holder: Holder): Promise<void> {
    const handle = (message: unknown): Holder => {
      this.received[holder].push(message as Message);
      return holder;
    };
    if (this.isSingleton) {
      await new Promise<void>((started) => {
        const start = () => {
          started();
          return { handle, stop: () => this.#sim.sleep(STOP_MS) };
        };
        this.jobs.set(node, node.singleton(this.name, start, { strict: this.isStrict, replace: true }));
      });
      // Lets `start` return.
      await this.#sim.sleep(0);
      this.pids[holder] = (this.isStrict ? node.strictNames : node.names).whereis(this.name)?.pid;
      return;
    }
    const process = node.spawn(handle);
    const wait = { wait: true, timeoutMs: 60_000 };
    this.processes[holder] = process;
    if (this.isStrict) this.leases[holder] = await node.strictNames.register(this.name, process, wait);
    else await node.names.register(this.name, process, wait);
    this.pids[holder] = process.pid;
  }

  handlerOf({ id }: Message): Holder | undefined {
    return (["old", "new"] as const).find((holder) => this.received[holder].some((each) => each.id === id));
  }

  holderOf(pid: Pid | undefined): string {
    if (pid === undefined) return "none";
    return (["old", "new"] as const).find((holder) => this.pids[holder] === pid) ?? pid;
  }
}
