import { createInterface } from "node:readline";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { programOf } from "../../programs/program.ts";
import { eventually } from "../eventually.ts";
import { OsProcess } from "../processes/os-process.ts";
import { machineMs } from "../worker/fenced-resource-client.ts";
import { StormHistory, TTL_MS } from "./history.ts";
import type { Command, TimedReport } from "./protocol.ts";

/** The nodes that keep these names ask for no other, so they hear from a new host only when they renew. */
const QUIET_NAMES = ["quiet-0", "quiet-1"];
/** Each node keeps one of these names for life, while other nodes wait for it. Their number is that of the nodes. */
const KEPT_NAMES = ["busy-0", "busy-1", "busy-2", ...QUIET_NAMES];
/** No node keeps these, so that grants go on. */
const SHARED_NAMES = ["shared-0", "shared-1"];
/** Processes that wait without a node, so that a node can start at an exact moment, and in a process of any age. */
const SPARES = 2;
/** The share of new nodes that make their first use of strict names only when the host has been up for a TTL. */
const LATE_SHARE = 1 / 3;

export type Departure = "kill" | "drain" | "stop";

interface ClusterOptions {
  readonly port: number;
  readonly random: Random;
  /** The URL of the library's entry point. */
  readonly library: string;
}

/** An OS process of the storm. */
export class Member extends OsProcess {
  readonly name: string;
  /** `idle` is a running node that has not used a strict name yet. */
  state: "launching" | "spare" | "starting" | "idle" | "working" | "leaving" | "killed" = "launching";
  /** The name that its latest node keeps. */
  keptName = "";
  startedMs = 0;
  /** When it last began to block before a bind. */
  blockedMs = 0;

  constructor(name: string, library: string, history: StormHistory) {
    super([programOf(new URL("./program.ts", import.meta.url)), library]);
    this.name = name;
    this.child.stdin?.on("error", () => undefined);
    this.child.once("close", () => history.ran(name, machineMs()));
    if (this.child.stdout === null) throw new Error(`${name} has no standard output`);
    createInterface({ input: this.child.stdout }).on("line", (line) => {
      // A killed process may leave a partial line.
      if (!line.endsWith("}")) return;
      const report: TimedReport = JSON.parse(line);
      history.add(name, report);
      if (this.state === "killed") return;
      if (report.kind === "blocks") this.blockedMs = report.atMs;
      else if (report.kind === "started") this.state = "idle";
      else if (["ready", "left", "startFailed"].includes(report.kind)) this.state = "spare";
    });
  }

  get isRunning(): boolean {
    return this.state === "idle" || this.state === "working";
  }

  get isQuiet(): boolean {
    return QUIET_NAMES.includes(this.keptName);
  }

  tell(command: Command): void {
    this.type(JSON.stringify(command));
  }
}

/** The OS processes and nodes of a storm on one embedded bus. */
export class StormCluster implements AsyncDisposable {
  readonly history = new StormHistory(machineMs());
  readonly #options: ClusterOptions;
  readonly #members: Member[] = [];
  #starts = 0;

  constructor(options: ClusterOptions) {
    this.#options = options;
  }

  /** The processes whose nodes run and are not leaving, oldest node first. */
  get running(): readonly Member[] {
    return this.#members
      .filter((each) => each.isRunning)
      .sort((left, right) => left.startedMs - right.startedMs);
  }

  /** Waits until a node hosts the bus that is not leaving. */
  async host(): Promise<Member> {
    for (;;) {
      const host = this.running.find(({ name }) => name === this.history.host?.process);
      if (host !== undefined) return host;
      await this.until(() => this.running.some(({ name }) => name === this.history.host?.process));
    }
  }

  /** Like `eventually`, but rejects if a process has crashed. */
  until(condition: () => boolean): Promise<void> {
    const alive = () => this.#members.filter(({ state }) => state !== "killed");
    const states = () => alive().map(({ name, state }) => `${name} is ${state}`);
    return eventually(
      () => {
        const crashed = alive().find(({ hasEnded }) => hasEnded);
        if (crashed !== undefined) throw new Error(`${crashed.name} has crashed: ${crashed.stderr}`);
        return condition();
      },
      { what: () => `${condition}; ${states().join(", ")}` },
    );
  }

  /** Starts a node in a spare process, if a name to keep is vacant. */
  start(): void {
    const { port, random } = this.#options;
    const spares = this.#members.filter(({ state }) => state === "spare");
    const member = spares[random.u32() % spares.length];
    const staying = this.#members.filter((each) => each.isRunning || each.state === "starting");
    const vacant = KEPT_NAMES.find((name) => !staying.some(({ keptName }) => keptName === name));
    if (member === undefined || vacant === undefined) return;
    this.#starts += 1;
    Object.assign(member, { state: "starting", keptName: vacant, startedMs: machineMs() });
    this.history.note(member.startedMs, `start ${member.name}`);
    member.tell({ kind: "start", port, name: `node-${this.#starts}` });
  }

  /** Resolves when the node has left. After a drain or a stop, its process is a spare. */
  async remove(member: Member, how: Departure): Promise<void> {
    this.history.note(machineMs(), `${how} ${member.name}`);
    if (how === "kill") {
      member.state = "killed";
      return member.kill();
    }
    member.state = "leaving";
    member.tell({ kind: how });
    await this.until(() => member.state !== "leaving");
  }

  /** Replaces the processes and nodes that have ended, and gives work to the new nodes that are not to be late. */
  async refill(): Promise<void> {
    const count = (...states: readonly Member["state"][]): number =>
      this.#members.filter(({ state }) => states.includes(state)).length;
    while (this.#members.length - count("killed") < KEPT_NAMES.length + SPARES) this.#launch();
    while (this.running.length < KEPT_NAMES.length) {
      await this.until(() => count("spare") > 0);
      this.start();
      await this.until(() => count("starting") === 0);
    }
    if (this.history.acquisitions === 0) return;
    // One node must keep asking for names, or no grant would show that the bus has recovered.
    const hasRival = () => this.running.some((each) => each.state === "working" && !each.isQuiet);
    for (const member of this.running)
      if (!hasRival() || fraction(this.#options.random) >= LATE_SHARE) this.#work(member);
  }

  /** True if the host has been up for so long that a node may take it for one that was never used. */
  get hasOldHost(): boolean {
    return machineMs() - (this.history.host?.atMs ?? Number.POSITIVE_INFINITY) > TTL_MS + 100;
  }

  /** Gives work to all nodes that have none yet. */
  workAll(): void {
    for (const member of this.running) this.#work(member);
  }

  /** Waits until each node has held its own name, and each shared name that it asks for, after this call. */
  async untilAllAreGranted(): Promise<void> {
    const sinceMs = machineMs();
    this.workAll();
    for (const { isQuiet, keptName, name: process } of this.running)
      for (const name of [keptName, ...(isQuiet ? [] : SHARED_NAMES)])
        await this.until(() => this.history.hasHeld(process, name, sinceMs));
  }

  /** Kills all processes, and reads their last reports. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#members.map((member) => member.kill().then(() => member.ended())));
  }

  #launch(): void {
    const name = `process-${this.#members.length}`;
    this.#members.push(new Member(name, this.#options.library, this.history));
  }

  #work(member: Member): void {
    if (member.state !== "idle") return;
    member.state = "working";
    this.history.note(machineMs(), `${member.name} first uses strict names`);
    const others = (member.isQuiet ? [] : [...KEPT_NAMES, ...SHARED_NAMES]).filter(
      (name) => name !== member.keptName,
    );
    member.tell({ kind: "work", own: member.keptName, others, seed: `${this.#options.random.u32()}` });
  }
}
