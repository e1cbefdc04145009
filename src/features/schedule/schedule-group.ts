import type { ClusterNode } from "../../api/cluster-node.ts";
import type { GroupEvent, Member } from "../../groups/types.ts";
import { BusClosedError } from "../../kernel/errors/errors.ts";
import { isPrivatePid } from "../../kernel/ids.ts";
import { SCHEDULE_PREFIX } from "../../kernel/internal-symbols.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import { nextMicrotask } from "../../kernel/time/clock.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { EventStreams } from "../../runtime/watches/event-streams.ts";
import { isRecord, newerOf, type ScheduleRecord } from "./record.ts";

/** What each node of a schedule publishes as its metadata in the schedule's group. */
export interface MemberStatus {
  /** The token of the lease, while this node holds it. A node that hangs still shows its own when it has a successor. */
  readonly token?: number | undefined;
  /** The newest record that this node knew when it last published. */
  readonly record?: ScheduleRecord | undefined;
}

/** Returns a member's status. Any process may join the group, but only Rollcall's own have one. */
export function statusOf({ meta, pid }: Pick<Member, "meta" | "pid">): MemberStatus | undefined {
  if (!isPrivatePid(pid)) return undefined;
  const { record, token } = looseFields<keyof MemberStatus>(meta);
  return {
    token: typeof token === "number" ? token : undefined,
    record: isRecord(record) ? record : undefined,
  };
}

export interface GroupContext {
  readonly node: ClusterNode;
  readonly log: LogLimiter;
  readonly groupEvents: EventStreams<GroupEvent>;
}

/** Shares the record between the nodes of a schedule, so that they know the last run without asking the store. */
export class ScheduleGroup {
  /** The newest record that this node has written or heard of. It is ahead of the store after a failed save. */
  record: ScheduleRecord | undefined;
  readonly #context: GroupContext;
  readonly #group: string;
  readonly #process: LocalProcess;
  #published: MemberStatus = {};

  /** The membership ends with the process. @throws LimitExceededError */
  constructor(context: GroupContext, name: string, process: LocalProcess) {
    const { groupEvents, node } = context;
    const group = SCHEDULE_PREFIX + name;
    this.#context = context;
    this.#group = group;
    this.#process = process;
    node.groups.join(group, process, { meta: {} });
    for (const member of node.groups.sharedMembers(group)) this.#hear(member);
    const push = (event: GroupEvent): void => {
      if (!("member" in event)) return;
      this.#hear(event.member);
      // The record must outlast its writer in the group. Events come during a step of the state machine, which cannot write.
      if (event.kind === "left" && this.record !== this.#published.record)
        nextMicrotask(() => this.publish(this.#published.token));
    };
    const watcher = groupEvents.add(group, () => ({ push, end() {} }));
    process.onEnd(() => groupEvents.remove(watcher, group));
  }

  /** Never throws. @param token undefined if this node does not hold the lease */
  publish(token: number | undefined, record = this.record): void {
    this.record = newerOf(record, this.record);
    this.#published = { token, record: this.record };
    if (this.#process.signal.aborted) return;
    const { log, node } = this.#context;
    try {
      node.groups.update(this.#group, this.#process, () => this.#published);
    } catch (error) {
      if (!(error instanceof BusClosedError))
        log.warn({ group: this.#group, error }, "Cannot tell other nodes the status of a schedule.");
    }
  }

  #hear(member: Member): void {
    this.record = newerOf(this.record, statusOf(member)?.record);
  }
}
