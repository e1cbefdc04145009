import { isDeepStrictEqual } from "node:util";
import type { GroupEvent } from "../../groups/types.ts";
import { RollcallError } from "../../kernel/errors/errors.ts";
import { LOCK_GROUP_PREFIX } from "../../kernel/internal-symbols.ts";
import { ALWAYS_IDLE } from "../../kernel/time/clock.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import type { EventStreams, Watcher } from "../../runtime/watches/event-streams.ts";
import { checkSpawnOptions } from "../arguments.ts";
import { type NodeCore, spawnProcess } from "../core.ts";
import { encodeMeta } from "../scopes/table-capacity.ts";
import type { Leases } from "./leases.ts";
import { LINE } from "./limits.ts";

/** A drain leaves a private process in its groups. */
const MEMBER = { ...checkSpawnOptions(undefined, undefined, 1), isHelper: true, isPrivate: true };

/** The tickets of a node's oldest waiting caller, its oldest waiting writer, and its newest caller. */
export interface LineFront {
  readonly first: number;
  readonly writer: number | undefined;
  readonly last: number;
}

export interface LineGroupPort {
  readonly core: NodeCore;
  readonly leases: Leases;
  readonly scope: string;
  readonly name: string;
  readonly groupEvents: EventStreams<GroupEvent>;
}

/** The group in which nodes show each other the fronts of their lines for one lock. A crashed node leaves it like any group. */
export class LineGroup {
  readonly #port: LineGroupPort;
  readonly #group: string;
  readonly #watcher: Watcher<GroupEvent>;
  /** Set while this node watches the group. No event tells that a node is suspect, or that this one has lost its bus or servers. */
  readonly #recheck: Deadline;
  #member: { readonly process: LocalProcess; front: LineFront } | undefined;
  #isCutOff = false;

  constructor(port: LineGroupPort, onChange: () => void) {
    const { core, leases, name } = port;
    this.#port = port;
    this.#group = LOCK_GROUP_PREFIX + name;
    // An event comes in the middle of the state machine's step.
    this.#watcher = { push: () => void Promise.resolve().then(onChange), end: () => {} };
    const recheck = (): void => {
      this.#recheck.set(LINE.recheckMs);
      this.#isCutOff = leases.driver.noQuorum("withLock") !== undefined;
      onChange();
    };
    this.#recheck = new Deadline(core.deadlines, recheck, ALWAYS_IDLE);
  }

  /** The fronts of the other nodes, without those that may be out of date. */
  others(): LineFront[] {
    const { core, scope } = this.#port;
    // A node without the bus hears no news, but suspects no peer either.
    if (!core.connection.connected) return [];
    const members = core.machine.groups(scope)?.members(this.#group) ?? [];
    return members.flatMap(({ meta, node }) =>
      node === core.self || core.machine.isSuspect(node) ? [] : (readFront(meta) ?? []),
    );
  }

  /** Shows this node's front, and watches those of the others. Undefined ends both. */
  show(front: LineFront | undefined): void {
    const { groupEvents } = this.#port;
    if (front === undefined && this.#recheck.isSet) {
      this.#recheck.cancel();
      this.#isCutOff = false;
      groupEvents.remove(this.#watcher, this.#group);
    } else if (front !== undefined && !this.#recheck.isSet) {
      this.#recheck.set(LINE.recheckMs);
      groupEvents.add(this.#group, () => this.#watcher);
    }
    // Callers that cannot reach the lease servers must not hold up those that can.
    if (front === undefined || this.#isCutOff) {
      this.#member?.process.exit();
      this.#member = undefined;
    } else this.#write(front);
  }

  #write(front: LineFront): void {
    const { core, scope } = this.#port;
    const member = this.#member;
    if (isDeepStrictEqual(member?.front, front)) return;
    const group = this.#group;
    const meta = encodeMeta(core, [front.first, front.writer ?? null, front.last]);
    if (member?.process.alive === true) {
      member.front = front;
      core.machineDriver.feed({ kind: "updateMember", scope, group, pid: member.process.pid, meta });
      return;
    }
    try {
      const process = spawnProcess(core, MEMBER);
      this.#member = { process, front };
      core.machineDriver.feed({ kind: "join", scope, group, pids: [process.pid], meta });
    } catch (error) {
      // The node has stopped, or has too many processes. The next recheck tries again.
      if (!(error instanceof RollcallError)) throw error;
    }
  }
}

function readFront(meta: unknown): LineFront | undefined {
  const [first, writer, last] = Array.isArray(meta) ? meta : [];
  if (!Number.isSafeInteger(first) || !Number.isSafeInteger(last)) return undefined;
  return { first, writer: Number.isSafeInteger(writer) ? writer : undefined, last };
}
