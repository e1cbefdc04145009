import type { Pid } from "../../kernel/ids.ts";
import type { Value } from "../../kernel/values/value.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import type { NodeCore } from "../../node/core.ts";
import type { ScopeGroups } from "../../node/scopes/scope-groups.ts";
import { checkGroupCapacity } from "../../node/scopes/table-capacity.ts";
import type { WaitOptions } from "../../runtime/waiting/waits.ts";
import type { EventStream } from "../../runtime/watches/event-stream.ts";
import type { Watcher } from "../../runtime/watches/event-streams.ts";
import type { PresenceEvent } from "./presence.ts";

/** A process that is present in a topic. Its metadata lists its keys. */
export interface PresenceMember {
  readonly pid: Pid;
  readonly meta: unknown;
}

export type MemberEvent =
  | { readonly kind: string }
  | { readonly kind: string; readonly member: PresenceMember };

/** Where presences are kept. The optional methods are for a store that has only some of the topics. */
export interface PresenceStore {
  readonly streams: {
    add<W extends Watcher<MemberEvent>>(group: string, make: () => W): W;
    remove(watcher: Watcher<MemberEvent>, group: string): boolean;
  };
  count(group: string): number;
  members(group: string): readonly PresenceMember[];
  /** Runs the callback after the changes that are being applied together, or at once. */
  whenIdle(run: () => void): void;
  /** Without a pid, checks the room for reading a topic. @throws LimitExceededError over `limits.tableBytes` */
  checkCapacity(group: string, pid: Pid | undefined, meta: Value | undefined): void;
  put(group: string, pid: Pid, meta: Value, isMember: boolean): void;
  remove(group: string, pid: Pid): void;
  exited?(groups: Iterable<string>, pid: Pid): void;
  /** @throws NotLoadedError */
  checkReadable?(group: string, topic: string): void;
  /** Keeps a topic until the returned function is called. */
  hold?(group: string): () => void;
  /** Delays the first event of a watch until its topic is loaded. */
  startWatch?(group: string, stream: EventStream<PresenceEvent>): void;
  /** Keeps a topic until it is loaded and read. */
  load?<T>(group: string, wait: WaitOptions, read: () => T): Promise<T>;
}

/** Keeps presences as members of groups, which every node has. */
export function groupStore(core: NodeCore, groups: ScopeGroups): PresenceStore {
  const { machineDriver } = core;
  const scope = DEFAULT_SCOPE;
  return {
    streams: groups.streams,
    count: (group) => groups.count(group),
    members: (group) => groups.members(group),
    whenIdle: (run) => machineDriver.whenIdle(run),
    checkCapacity: (group, pid, meta) => {
      if (pid !== undefined) checkGroupCapacity(core, scope, group, [pid], meta);
    },
    put: (group, pid, meta, isMember) => {
      if (isMember) machineDriver.feed({ kind: "updateMember", scope, group, pid, meta });
      else machineDriver.feed({ kind: "join", scope, group, pids: [pid], meta });
    },
    remove: (group, pid) => machineDriver.feed({ kind: "leave", scope, group, pids: [pid] }),
  };
}
