/**
 * A process that runs instances of the job service, each on its own node, so that tests with separate clusters can share it. It
 * reads commands from standard input, and drains on SIGTERM. It reports on standard output, which is synchronous: the report that
 * a method began survives a SIGKILL right after it.
 */
import { createInterface } from "node:readline";
import {
  type ClusterNode,
  type NodeOptions,
  natsBus,
  type ServiceInstance,
  serviceNamed,
  startNode,
} from "../../../src/index.ts";
import { defineJobs, defineOldJobs, type Job, type JobEvent, JobRunner, type Jobs, SERVICE } from "./jobs.ts";

export interface NodeSetup extends Pick<NodeOptions, "cluster" | "failureDetection" | "limits"> {
  readonly name: string;
  readonly servers: string;
}

export interface InstanceSetup {
  readonly concurrency?: number;
  /** If true, the instance lacks the method `addedLater`. */
  readonly isOld?: boolean;
}

export interface Command {
  readonly serial: number;
  /** Identifies the node within this process. */
  readonly slot: number;
  readonly method: keyof NodeCommands;
  readonly args: readonly unknown[];
}

export type Report =
  | { readonly serial: number; readonly value?: unknown; readonly error?: string }
  | { readonly slot: number; readonly event: JobEvent };

const report = (message: Report): void => void process.stdout.write(`${JSON.stringify(message)}\n`);

export class NodeCommands {
  readonly #slot: number;
  #started: { readonly node: ClusterNode; readonly runner: JobRunner } | undefined;
  #instance: ServiceInstance | undefined;

  constructor(slot: number) {
    this.#slot = slot;
  }

  get #parts() {
    if (this.#started === undefined) throw new Error("the node has not started");
    return this.#started;
  }

  async start({ servers, ...options }: NodeSetup): Promise<void> {
    const node = await startNode({ ...options, bus: natsBus({ servers }) });
    const runner = new JobRunner(options.name, (event) => report({ slot: this.#slot, event }));
    this.#started = { node, runner };
  }

  serve({ concurrency, isOld = false }: InstanceSetup): void {
    const { node, runner } = this.#parts;
    this.#instance = node.serve(isOld ? defineOldJobs(runner) : defineJobs(runner), { concurrency });
  }

  /** Makes a call and opens a stream, and leaves both open. */
  callAndStream(call: Job, stream: Job): void {
    const jobs = this.#parts.node.service(serviceNamed<Jobs>(SERVICE));
    void jobs.write(call);
    void jobs.count(stream, 2, 0)[Symbol.asyncIterator]().next();
  }

  release(): void {
    this.#parts.runner.release();
  }

  stats() {
    const { node, runner } = this.#parts;
    return { node: node.stats(), peak: runner.peak, yielded: runner.yielded };
  }

  async close(deadlineMs: number): Promise<void> {
    await this.#instance?.close({ deadlineMs });
  }

  async drain(): Promise<void> {
    await this.#started?.node.drain();
  }

  async stop(): Promise<void> {
    this.#started?.runner.release();
    await this.#started?.node.stop();
  }
}

const nodes = new Map<number, NodeCommands>();

async function answer({ args, method, serial, slot }: Command): Promise<void> {
  const commands = nodes.get(slot) ?? new NodeCommands(slot);
  nodes.set(slot, commands);
  try {
    report({ serial, value: await Reflect.apply(commands[method], commands, args) });
  } catch (error) {
    report({ serial, error: String(error) });
  }
}

createInterface({ input: process.stdin })
  .on("line", (line) => void answer(JSON.parse(line) as Command))
  .on("close", () => process.exit(0));

process.once("SIGTERM", async () => {
  await Promise.all([...nodes.values()].map((commands) => commands.drain()));
  process.exit(0);
});
