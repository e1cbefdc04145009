import { setTimeout as sleep } from "node:timers/promises";
import type { GaugeEvent, GaugeReader } from "../../../src/kernel/telemetry/gauges.ts";

/** How long to wait after a stop for sockets to close and requests to end. Only a test with a leak waits this long. */
const SETTLE_MS = 10_000;
const POLL_MS = 5;

/** A simulation starts thousands of nodes. Above this count, the oldest node is checked early and no longer tracked. */
const MAX_OWNERS = 200;

interface Owner {
  readonly name: string;
  readonly readers: GaugeReader[];
  phase: "running" | "stopping" | "stopped";
}

/** Detects leaks by checking the resource gauges of all nodes and apps. `src/kernel/telemetry/gauges.ts` has the rules. */
export class LeakCheck {
  readonly #owners = new Map<object, Owner>();
  readonly #found = new Set<string>();

  readonly onEvent = (message: unknown): void => {
    const event = message as GaugeEvent;
    if (event.kind === "started") {
      this.#owners.set(event.owner, { name: event.name, readers: [], phase: "running" });
      for (const [key, oldest] of this.#owners) {
        if (this.#owners.size <= MAX_OWNERS) break;
        this.#record(oldest);
        this.#owners.delete(key);
      }
    }
    const owner = this.#owners.get(event.owner);
    if (owner === undefined) return;
    if (event.kind === "part") owner.readers.push(event.read);
    else if (event.kind === "stopped") owner.phase = "stopped";
    else if (event.kind === "stopping" && owner.phase === "running") {
      // Verify the counters now, because stopping may reset them and clear the tables.
      this.#record(owner);
      owner.phase = "stopping";
    }
  };

  /** Returns the leaks found since the last call, and stops tracking nodes and apps that have stopped. */
  async leaks(allowed: readonly string[], settleMs = SETTLE_MS): Promise<readonly string[]> {
    const stopped = [...this.#owners].filter(([, { phase }]) => phase === "stopped");
    for (const [key] of stopped) this.#owners.delete(key);
    let unsettled = stopped.map(([, owner]) => owner);
    for (let waitedMs = 0; ; waitedMs += POLL_MS) {
      unsettled = unsettled.filter((owner) => leaksOf(owner, allowed).length > 0);
      if (unsettled.length === 0 || waitedMs >= settleMs) break;
      await sleep(POLL_MS);
    }
    for (const owner of unsettled) this.#record(owner, allowed);
    for (const owner of this.#owners.values()) if (owner.phase === "running") this.#record(owner);
    const found = [...this.#found];
    this.#found.clear();
    return found;
  }

  #record(owner: Owner, allowed: readonly string[] = []): void {
    for (const leak of leaksOf(owner, allowed)) this.#found.add(`${owner.name}: ${leak}`);
  }
}

function leaksOf({ phase, readers }: Owner, allowed: readonly string[]): readonly string[] {
  const [counted, held, left] = [new Totals(), new Totals(), new Totals()];
  for (const read of readers) read({ counts: counted.add, holds: held.add, releases: left.add });
  if (phase === "stopping") return [];
  if (phase === "stopped")
    return [...left.keys()].flatMap((name) =>
      left.of(name) === 0 || allowed.includes(name) ? [] : `${name} is ${left.of(name)} after the stop`,
    );
  return [...new Set([...counted.keys(), ...held.keys()])]
    .filter((name) => counted.of(name) !== held.of(name))
    .map((name) => `${name} is ${counted.of(name)}, but a recount gives ${held.of(name)}`);
}

class Totals extends Map<string, number> {
  readonly add = (amounts: Readonly<Record<string, number>>): void => {
    for (const name in amounts) this.set(name, this.of(name) + (amounts[name] ?? 0));
  };

  of(name: string): number {
    return this.get(name) ?? 0;
  }
}

/**
 * Cleanup functions for nodes that tests leave running. `leak-hooks.ts` calls each after the test, or the file, that
 * added it.
 */
export const pendingStops: (() => Promise<void>)[] = [];

export const leftovers: string[] = [];

/** Exempts these gauges from the leak check, for a test whose own code never releases a resource. */
export function allowLeftovers(...gauges: readonly string[]): void {
  leftovers.push(...gauges);
}
