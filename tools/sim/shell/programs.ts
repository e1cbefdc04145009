import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { createPresence, createPubSub } from "../../../src/features/pubsub/create.ts";
import { BusClosedError } from "../../../src/kernel/errors.ts";
import type { ExitReason } from "../../../src/kernel/exit-reason.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEvent } from "../../../src/monitor/types.ts";
import type { HandlerContext, Process } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";
import { Asks, isAsked } from "./asks.ts";
import { Ends } from "./ends.ts";
import { Hands } from "./hands.ts";
import { Hearsay } from "./hearsay.ts";
import { Judge } from "./judge.ts";
import { Mail } from "./mail.ts";
import { failsAt, type Program } from "./program.ts";
import { Promises } from "./promises.ts";
import { nameOfPlace, placeOf, type RunRecord } from "./record.ts";
import { askAfterStop, FEW } from "./refusals.ts";
import { checkNotAlone } from "./starts.ts";
import { isSpoken, Topics } from "./topics.ts";
import { Views } from "./views.ts";

/** The watch queue limit on odd-numbered nodes. A slow reader or a burst of events overflows it. */
const SHORT_QUEUE = 4;

/** The default timeout of `drain()`. */
const DRAIN_MS = 30_000;

/**
 * How long processes take to clean up during a drain. The times differ, so that a node's processes do not finish
 * together.
 */
const SEEING_TO_MS = [20, 600, 300] as const;

/** Starts and stops the simulated application on each node, with its processes, message handlers and watchers. */
export class Programs {
  readonly promises: Promises;
  readonly mail: Mail;
  readonly topics: Topics;
  readonly judge: Judge;
  readonly asks: Asks;
  readonly ends: Ends;
  readonly hands: Hands;
  readonly #record: RunRecord;
  readonly #running = new Map<NodeInstance, Program>();
  readonly #processes = new Map<Pid, Process>();
  /** Exit times of the processes that exited while their node kept running. */
  readonly #endedAtMs = new Map<Pid, number>();
  /** The last process that exited, by node name and process index. */
  readonly #former = new Map<string, Pid>();
  /** The nodes that finished draining before the timeout. */
  readonly #drains = new Map<NodeInstance, { readonly begunMs: number; readonly endedMs: number }>();
  /** The processes that are still cleaning up during their node's drain. */
  readonly #seeingTo = new Set<Pid>();

  constructor(record: RunRecord) {
    this.#record = record;
    this.promises = new Promises(record);
    this.ends = new Ends(record);
    this.hands = new Hands(record);
    this.mail = new Mail(record, (pid) => this.isRunning(pid));
    this.topics = new Topics(record, this.mail, (pid) => this.isRunning(pid));
    this.asks = new Asks(record, this);
    this.judge = new Judge(record, (pid) => this.isRunning(pid));
  }

  /** The program in this node slot, if its node is running. */
  at(place: number): Program | undefined {
    const member = this.#record.world.at(nameOfPlace(place));
    return member?.state === "running" ? this.#running.get(member) : undefined;
  }

  get all(): readonly Program[] {
    return this.#record.world.present.flatMap((member) => this.#running.get(member) ?? []);
  }

  isRunning(pid: Pid): boolean {
    const member = this.#record.members.get(nodeOfPid(pid));
    return member !== undefined && isThere(member) && this.#processes.get(pid)?.signal.aborted === false;
  }

  endedAtMs(pid: Pid): number | undefined {
    return this.#endedAtMs.get(pid);
  }

  /** The last process that exited at this index on this node. */
  formerOf({ member }: Program, index: number): Pid | undefined {
    return this.#former.get(`${member.name} ${index}`);
  }

  drainOf(member: NodeInstance): { readonly begunMs: number; readonly endedMs: number } | undefined {
    return this.#drains.get(member);
  }

  start(place: number): NodeInstance {
    const record = this.#record;
    const { plan, world } = record;
    if (this.promises.isNameAsked()) record.mark("a node comes while names are asked for");
    const resolve = this.judge.resolver(() => member);
    const member: NodeInstance = world.start(nameOfPlace(place), {
      resolve,
      failureDetection: { probeEveryMs: plan.probeEveryMs, arbiterTimeoutMs: 3_000 },
      limits: place % 2 === 1 ? { ...FEW, watchQueue: SHORT_QUEUE } : undefined,
    });
    member.started.then(
      (node) => this.#begin(member, node),
      (error: unknown) => record.fail("every node joins", `${member.name}: ${String(error)}`),
    );
    return member;
  }

  spawn(program: Program, index: number): void {
    const { node, member } = program;
    // Only the third process of a node handles messages concurrently.
    const concurrency = index === 2 ? 2 + (placeOf(member.name) % 2) : 1;
    const process = node.spawn((message, context) => this.#handle(member, message, context), {
      concurrency,
      onNotice: (notice) => {
        this.#record.observe(process.pid, `notice ${notice.kind}`);
        this.#record.mark(`a process is told: ${notice.kind}`);
        // Odd-numbered processes throw from `onNotice`. During a drain, half throw at once and the others after their
        // cleanup.
        const throws = index % 2 === 1 && placeOf(member.name) % 2 === 0;
        if (notice.kind === "draining" && !throws) return this.#beforeItStops(program, process, index);
        if (index % 2 === 1) throw new Error("an onNotice that throws");
        return undefined;
      },
    });
    program.processes[index] = process;
    this.hands.hire(process.pid, concurrency);
    this.#processes.set(process.pid, process);
    let isAborted = false;
    process.signal.addEventListener("abort", () => {
      isAborted = true;
    });
    void process.exited.then((reason) => {
      if (!isAborted) this.#record.fail("the signal of who has ended is aborted", process.pid);
      this.#ended(program, process, reason);
    });
  }

  /** Tracks an additional process, which may exit for any reason. */
  enlist({ enlisted, member }: Program, process: Process): void {
    enlisted.push(process);
    this.#processes.set(process.pid, process);
    void process.exited.then((reason) => {
      this.ends.told(member.name, process.pid, reason);
      if (member.state === "running") this.#endedAtMs.set(process.pid, this.#record.world.nowMs);
    });
  }

  /** Spawns a process that only cleans up during a drain, so that every node has at least two such processes. */
  #employSteward(program: Program): void {
    const steward = program.node.spawn(undefined, {
      onNotice: ({ kind }) => (kind === "draining" ? this.#beforeItStops(program, steward, 1) : undefined),
    });
    this.enlist(program, steward);
  }

  /** Simulates cleanup work that a drain must wait for, and checks that the draining node rejects new joins. */
  async #beforeItStops({ node, member }: Program, process: Process, index: number): Promise<void> {
    this.#seeingTo.add(process.pid);
    try {
      node.groups.join("too late", process);
      this.#record.fail("who drains takes no new work", process.pid);
    } catch (error) {
      if (!(error instanceof BusClosedError)) throw error;
    }
    const forMs = SEEING_TO_MS[(index + placeOf(member.name)) % SEEING_TO_MS.length];
    await new Promise<void>((resolve) => member.clock.after(forMs ?? 0, resolve));
    this.#seeingTo.delete(process.pid);
    if (index % 2 === 1) throw new Error("an onNotice that throws in the end");
  }

  /** Exits a process and spawns a replacement at the same index. */
  exit(program: Program, index: number): void {
    const process = program.processes[index];
    if (process === undefined) return;
    const reason = this.ends.reasonFor(process.pid);
    this.ends.give(process.pid, reason);
    this.#former.set(`${program.member.name} ${index}`, process.pid);
    process.exit(reason);
    if (program.node.names.namesOf(process.pid).length > 0)
      this.#record.fail("the dead hold no names on their own node", process.pid);
    if (program.node.groups.groupsOf(process.pid).length > 0)
      this.#record.fail("the dead are in no group on their own node", process.pid);
    this.spawn(program, index);
  }

  async stop(member: NodeInstance, drains = false): Promise<void> {
    const record = this.#record;
    const begunMs = record.world.nowMs;
    if (this.promises.isNameAsked()) record.mark("a node leaves while names are asked for");
    if (drains) record.mark("a node drains");
    await record.world.stop(member, drains);
    this.promises.stopped(member);
    const program = this.#running.get(member);
    if (program !== undefined) askAfterStop(record, program);
    const endedMs = record.world.nowMs;
    if (drains && endedMs - begunMs < DRAIN_MS) {
      this.#drains.set(member, { begunMs, endedMs });
      for (const pid of this.#seeingTo)
        if (record.members.get(nodeOfPid(pid)) === member)
          record.fail("who drains waits for its processes", pid);
    }
    record.observe(member.name, "has stopped");
    // A stop this slow means that the handover timed out, which counts as a fault.
    if (record.world.nowMs - begunMs >= 1_000) record.disturb([member.name], 0);
  }

  #begin(member: NodeInstance, node: ClusterNode): void {
    const record = this.#record;
    record.members.set(node.id, member);
    record.observe(member.name, "has joined");
    checkNotAlone(record, member, node);
    const topics = createPubSub(node);
    const presence = createPresence(topics);
    const views = new Views(
      record,
      member,
      { node, presence },
      { ends: this.ends, onNode: (event) => this.#nodeEvent(member, event) },
    );
    const program: Program = {
      member,
      node,
      topics,
      presence,
      processes: [],
      enlisted: [],
      views,
      hearsay: new Hearsay(record, member),
      aside: undefined,
    };
    this.#running.set(member, program);
    // Skip nodes that watch single names only. They cover the case of a table that has no unfiltered watcher.
    if (record.plan.watchingOne?.includes(placeOf(member.name)) !== true)
      program.hearsay.listen(DEFAULT_SCOPE, node);
    for (let index = 0; index < record.plan.processes; index += 1) this.spawn(program, index);
    this.#employSteward(program);
    if (placeOf(member.name) % 3 !== 2)
      this.promises.watch(
        member,
        "open aside",
        node.scope("aside", { resolve: this.judge.ofScope(member, "aside") }),
        {
          result: (scope) => {
            program.aside = scope;
            if (placeOf(member.name) % 2 === 0 && member.state === "running")
              program.hearsay.listen("aside", scope);
            // Every node that opens the scope registers this name. A node that wrongly believes it is alone would get
            // it too.
            const first = program.processes[0];
            if (first !== undefined)
              this.promises.watch(member, "aside first", scope.names.register("first", first));
          },
        },
      );
    void node.closed.then(({ kind, error }) => {
      if (kind !== "stopped") record.fail("no node has to close", `${node.id}: ${kind}, ${error?.message}`);
    });
  }

  #ended(program: Program, process: Process, reason: ExitReason): void {
    const record = this.#record;
    record.observe(process.pid, `ends: ${reason.kind}`);
    if (program.member.state === "running") this.#endedAtMs.set(process.pid, record.world.nowMs);
    this.ends.told(program.member.name, process.pid, reason);
    if (this.ends.hasGiven(process.pid)) return;
    if (reason.kind === "shutdown" && program.member.state !== "running") return;
    if (reason.kind !== "nameClash")
      record.fail("no process is ended but by a clash", `${process.pid}: ${reason.kind}`);
    else if (!this.judge.hasHeard(process.pid))
      record.fail("nobody is ended without having been heard", process.pid);
    record.mark("a loser is ended");
    const index = program.processes.indexOf(process);
    if (index >= 0 && program.member.state === "running") this.spawn(program, index);
  }

  /** Handles a message, and counts the running handlers for the concurrency checks. */
  async #handle(member: NodeInstance, message: unknown, context: HandlerContext): Promise<unknown> {
    const { pid } = context.self;
    this.hands.begin(pid);
    try {
      return await this.#take(member, message, context);
    } finally {
      this.hands.end(pid);
    }
  }

  async #take(member: NodeInstance, message: unknown, context: HandlerContext): Promise<unknown> {
    const { self, from } = context;
    if (isAsked(message)) return this.asks.begin(self.pid, message);
    if (isSpoken(message)) {
      this.topics.delivered(self.pid, message, context);
      return undefined;
    }
    const said = this.mail.delivered(self.pid, message, from);
    if (said === undefined) return undefined;
    if (member.node !== undefined) this.mail.heardOn(member.node, said);
    if (said.number % 7 === 3) await new Promise<void>((resolve) => member.clock.after(3, resolve));
    if (failsAt(said.number)) throw new Error("a handler that throws");
    return said.number;
  }

  #nodeEvent(member: NodeInstance, event: NodeEvent): void {
    if (event.kind !== "down") return;
    const record = this.#record;
    this.asks.nodeDown(member, event.node.id);
    const names = this.#running.get(member)?.node.names;
    if ((names?.count({ node: event.node.id }) ?? 0) > 0)
      record.fail("whoever is down holds nothing any more", `names of ${event.node.id} on ${member.name}`);
    const peer = record.members.get(event.node.id);
    if (peer === undefined || !isThere(peer)) {
      record.mark(
        `a dead node is given up: ${"cause" in event.reason ? event.reason.cause : event.reason.kind}`,
      );
      return;
    }
    const { nowMs } = record.world;
    const worst = record.worstFault(nowMs - FAULT_EFFECT_MS, [member.name, peer.name]);
    if (worst === "fault") record.mark("a living node is given up");
    else
      record.fail(
        worst === "survivable"
          ? "a short fault of a link between servers downs no node"
          : "nobody who is well is given up",
        `${event.node.id} by ${member.name}: ${JSON.stringify(event.reason)}`,
      );
  }

  /** True if the monitored process or node is gone. */
  isOver(target: { readonly pid: Pid } | { readonly node: NodeId }): boolean {
    if ("pid" in target) return !this.isRunning(target.pid);
    const member = this.#record.members.get(target.node);
    return member === undefined || !isThere(member);
  }
}

function isThere(member: NodeInstance): boolean {
  return member.state === "running" || member.state === "starting";
}
