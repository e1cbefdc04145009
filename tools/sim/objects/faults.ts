import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { ObjectFault } from "./plan.ts";
import { DEADLINE } from "./rules.ts";
import { isDetour } from "./store.ts";
import type { ObjectWorld } from "./world.ts";

/** Until all know that a node runs objects, however slow a link is. */
const TAKING_MS = 2_000;
const DRAIN_MS = 30_000;
/** After the deadline a node stops: it hands over its part in granting names, and says goodbye. */
const STOP_MS = 2_500;

/** Makes go wrong what a plan says, and puts it right again. */
export class ObjectFaults {
  readonly injected = new Map<string, number>();
  readonly #world: ObjectWorld;
  readonly #lasting = new Set<() => void>();
  #isOver = false;

  constructor(world: ObjectWorld) {
    this.#world = world;
  }

  /** Everything is put right. */
  endAll(): void {
    this.#isOver = true;
    for (const end of this.#lasting) end();
    this.#lasting.clear();
  }

  async inject(fault: ObjectFault): Promise<void> {
    this.injected.set(fault.kind, (this.injected.get(fault.kind) ?? 0) + 1);
    const { leases, nodes, singletons, store } = this.#world;
    const { network } = nodes;
    this.#world.see("simulation", `${fault.kind} ${JSON.stringify(fault)}`, "fault");
    const starter =
      "ofSingleton" in fault && fault.ofSingleton === true ? singletons?.lastStarter : undefined;
    const name = starter?.name ?? ("node" in fault ? `n${fault.node}` : "");
    const member = nodes.at(name);
    const lasts = (end: () => void): void => this.#last(fault.forMs, end);
    switch (fault.kind) {
      case "crash":
        nodes.kill(name);
        return lasts(() => void this.#world.startAgain(fault.node));
      case "drain":
      case "deploy": {
        if (member?.state !== "running" || !this.#mayLeave(member)) return;
        const calm = this.#world.disturb();
        await this.#drain(member, fault.kind === "drain" ? fault.deadlineMs : undefined);
        calm();
        if (fault.kind === "deploy") this.#world.deploy(fault.node);
        if (this.#isOver) await this.#world.startAgain(fault.node);
        else lasts(() => void this.#world.startAgain(fault.node));
        return;
      }
      case "hang":
        return lasts(this.#world.hangs.begin(fault.callback));
      case "pause":
        if (member === undefined || member.clock.isPaused) return;
        nodes.pause(member);
        return lasts(() => nodes.resume(member));
      case "disconnect":
        if (member === undefined) return;
        network.disconnect(name);
        return lasts(() => network.reconnect(name));
      case "clog":
        return lasts(network.clog(name, `n${fault.to}`, fault.byMs));
      case "deaf":
        return lasts(network.deafen(name, `n${fault.to}`, fault.share));
      case "cut": {
        const id = member?.node?.id;
        if (fault.leases && id !== undefined) {
          for (const server of leases.servers) leases.cut(server, id);
          lasts(() => leases.heal());
        }
        return lasts(network.cut([[name]], { apart: true }));
      }
      case "clock": {
        if (member === undefined) return;
        member.clock.setRate(fault.rate);
        member.clock.stepWall(fault.stepMs);
        return lasts(() => {
          member.clock.setRate(1);
          member.clock.stepWall(nodes.clock.now().wallMs - member.clock.now().wallMs);
        });
      }
      case "store":
        if (isDetour(fault.what)) store.take(fault.what);
        else store.store[fault.what]();
        return lasts(() => store.heal());
    }
  }

  async #drain(member: NodeInstance, deadlineMs = DRAIN_MS): Promise<void> {
    const { nodes, plan } = this.#world;
    const canBeLate = plan.faults.some(({ kind }) => kind === "pause" || kind === "clock");
    const cancel = member.clock.after(deadlineMs + STOP_MS, () => {
      if (!canBeLate)
        this.#world.fail(DEADLINE, `${member.name} still drains, with a deadline of ${deadlineMs} ms`);
    });
    await nodes.stop(member, true, deadlineMs);
    cancel();
  }

  #last(forMs: number, end: () => void): void {
    const calm = this.#world.disturb();
    const over = (): void => {
      end();
      calm();
    };
    this.#lasting.add(over);
    this.#world.nodes.clock.after(forMs, () => {
      if (this.#lasting.delete(over)) over();
    });
  }

  /** States in memory need somebody who takes them. */
  #mayLeave(member: NodeInstance): boolean {
    const isSettled = (other: NodeInstance): boolean =>
      other !== member && other.state === "running" && this.#world.hasHosted(other, TAKING_MS);
    return this.#world.plan.variant !== "memory" || this.#world.nodes.present.some(isSettled);
  }
}
