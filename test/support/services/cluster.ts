import { createInterface } from "node:readline";
import { afterAll, beforeAll } from "vitest";
import { type ClusterNode, type NodeOptions, natsBus, startNode } from "../../../src/index.ts";
import { programOf } from "../../programs/program.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../eventually.ts";
import { OsProcess } from "../processes/os-process.ts";
import { NatsServer } from "../servers/nats-server.ts";
import type { Command, InstanceSetup, NodeCommands, NodeSetup, Report } from "./host.ts";
import { type JobEvent, SERVICE } from "./jobs.ts";

/** A deadline that no test waits for. */
export const NEVER_MS = 3_600_000;

/** A busy machine cannot make a node suspect. A killed node is still noticed, by its closed connection. */
const PATIENT = { suspectAfterMs: NEVER_MS, deadAfterMs: 2 * NEVER_MS, busGraceMs: 2 * NEVER_MS } as const;

/** The test's handle on an OS process that runs `host.ts`. */
export class Host extends OsProcess {
  readonly #answers = new Map<number, (error: string | undefined, value?: unknown) => void>();
  readonly #events: JobEvent[][] = [];
  #serial = 0;

  constructor() {
    super([programOf(new URL("./host.ts", import.meta.url))]);
    const { stdin, stdout } = this.child;
    // A write fails if the process has just been killed. Its commands then reject below.
    stdin?.on("error", () => undefined);
    if (stdout !== null)
      createInterface({ input: stdout }).on("line", (line) => this.#take(JSON.parse(line)));
    void this.ended().then(() => {
      for (const answer of this.#answers.values()) answer(`the process has ended: ${this.stderr}`);
    });
  }

  /** Returns the slot for a new node, whose events are added to this list. */
  addSlot(events: JobEvent[]): number {
    return this.#events.push(events) - 1;
  }

  command(command: Omit<Command, "serial">): Promise<unknown> {
    if (this.hasEnded) return Promise.reject(new Error(`the process has ended: ${this.stderr}`));
    const serial = ++this.#serial;
    this.type(JSON.stringify({ ...command, serial }));
    return new Promise((resolve, reject) => {
      this.#answers.set(serial, (error, value) =>
        error === undefined ? resolve(value) : reject(new Error(error)),
      );
    });
  }

  #take(report: Report): void {
    if ("event" in report) this.#events[report.slot]?.push(report.event);
    else this.#answers.get(report.serial)?.(report.error, report.value);
  }
}

type Answer<M extends keyof NodeCommands> = Awaited<ReturnType<NodeCommands[M]>>;

/** A node in another OS process. */
export class RemoteNode {
  readonly name: string;
  readonly process: Host;
  readonly events: JobEvent[] = [];
  readonly #slot: number;

  constructor(name: string, host: Host) {
    this.name = name;
    this.process = host;
    this.#slot = host.addSlot(this.events);
  }

  async run<M extends keyof NodeCommands>(
    method: M,
    ...args: Parameters<NodeCommands[M]>
  ): Promise<Answer<M>> {
    const value = await this.process.command({ slot: this.#slot, method, args });
    return value as Answer<M>;
  }

  /** The ids of the jobs that have taken this step so far, in order. */
  ids(kind: JobEvent["kind"]): readonly string[] {
    return this.events.filter((event) => event.kind === kind).map(({ id }) => id);
  }

  /** Waits until all of these jobs have taken this step. */
  async saw(kind: JobEvent["kind"], ...ids: readonly string[]): Promise<void> {
    const missing = () => ids.filter((id) => !this.ids(kind).includes(id));
    await eventually(() => missing().length === 0, { what: () => `${this.name}: not ${kind}: ${missing()}` });
  }
}

interface ClusterSetup extends Pick<NodeOptions, "failureDetection" | "limits"> {
  /** Default: the server that the tests of the file share. */
  readonly server?: NatsServer;
}

/** One test's cluster: callers in the test's own process, and instances of the job service in other processes. */
export class JobCluster implements AsyncDisposable {
  readonly #setup: Omit<NodeSetup, "name">;
  readonly #shared: readonly Host[];
  readonly #callers: ClusterNode[] = [];
  readonly #remotes: RemoteNode[] = [];

  constructor(setup: Omit<NodeSetup, "name">, shared: readonly Host[]) {
    this.#setup = setup;
    this.#shared = shared;
  }

  async caller(): Promise<ClusterNode> {
    const { servers, ...options } = this.#setup;
    const node = await startNode({ ...options, bus: natsBus({ servers }) });
    this.#callers.push(node);
    return node;
  }

  /** Starts a node without an instance, in its own process. */
  node(name: string): Promise<RemoteNode> {
    return this.#start(name, new Host());
  }

  /** Starts an instance in its own process, to which the test may send signals. */
  async serveAlone(name: string, setup: InstanceSetup = {}): Promise<RemoteNode> {
    return this.#serve(await this.node(name), setup);
  }

  /** Starts an instance in a process that other tests use too. */
  async serve(name: string, setup: InstanceSetup = {}): Promise<RemoteNode> {
    const host = this.#shared[this.#remotes.length % this.#shared.length] ?? new Host();
    return this.#serve(await this.#start(name, host), setup);
  }

  /** Waits until every caller knows of the instance with this name, or no longer does. */
  async untilListed(name: string, isListed: boolean): Promise<void> {
    const lists = (caller: ClusterNode): boolean =>
      caller.groups.members(`services:${SERVICE}`).some(({ pid }) => pid.startsWith(`${name}@`));
    await eventually(() => this.#callers.every((caller) => lists(caller) === isListed));
  }

  /** Returns the id of every run of a method on any instance, sorted. It first reads all reports that are under way. */
  async runs(): Promise<readonly string[]> {
    // An answer comes after the earlier reports of its process.
    const readReports = (remote: RemoteNode) => remote.run("stats").catch(() => remote.process.ended());
    await Promise.all(this.#remotes.map(readReports));
    return this.#remotes.flatMap((remote) => remote.ids("began")).sort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const stop = (remote: RemoteNode) =>
      this.#shared.includes(remote.process) ? remote.run("stop") : remote.process.kill();
    await Promise.all(this.#callers.map((caller) => caller.stop()));
    await Promise.all(this.#remotes.map(stop));
  }

  async #start(name: string, host: Host): Promise<RemoteNode> {
    const remote = new RemoteNode(name, host);
    this.#remotes.push(remote);
    await remote.run("start", { ...this.#setup, name });
    return remote;
  }

  async #serve(remote: RemoteNode, setup: InstanceSetup): Promise<RemoteNode> {
    await remote.run("serve", setup);
    await this.untilListed(remote.name, true);
    return remote;
  }
}

/** Starts a nats-server and two processes for the tests of the calling file. Returns a function that makes a cluster on them. */
export function sharedJobHosts(): (setup?: ClusterSetup) => JobCluster {
  let server: NatsServer;
  let hosts: readonly Host[] = [];
  let clusters = 0;
  beforeAll(async () => {
    hosts = [new Host(), new Host()];
    server = await NatsServer.start();
  });
  afterAll(async () => {
    await Promise.all(hosts.map((host) => host.kill()));
    await server[Symbol.asyncDispose]();
  });
  return (setup = {}) =>
    new JobCluster(
      {
        cluster: `jobs-${++clusters}`,
        servers: (setup.server ?? server).url,
        failureDetection: { ...PATIENT, ...setup.failureDetection },
        limits: { callMs: WAIT_TIMEOUT_MS, drainMs: NEVER_MS, slowCallbackMs: NEVER_MS, ...setup.limits },
      },
      hosts,
    );
}
