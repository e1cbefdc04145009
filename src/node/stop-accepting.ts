import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import { isPresenceGroup } from "../kernel/validation/topic-names.ts";
import type { LocalProcess } from "../runtime/processes/process.ts";
import type { NodeParts } from "./assemble-node.ts";
import { keyOf } from "./strict/key.ts";
import { OFFER } from "./strict/limits.ts";

/** A poll stops after this many processes, so that a million of them do not delay heartbeats. */
const PROCESSES_PER_POLL = 4_096;

/** A process without a handler never accepted messages. It stands for other code, which may still rely on its lock. */
const isReceiver = (each: LocalProcess): boolean => each.belongsToUser && each.settings.handler !== undefined;

/** A helper never counts as idle: the client of an HTTP session may be at work without its process. */
const isIdle = (each?: LocalProcess): boolean =>
  each?.idle === true && isReceiver(each) && !each.isHandlingNotice && each.settings.isHelper !== true;

/** Polls until `isDone` returns true, or the drain ends. */
type PollUntil = (isDone: () => boolean, everyMs?: number) => Promise<void>;

/** Takes users' processes out of their groups, and waits for what was sent to them there. */
export async function leaveAllGroups(parts: NodeParts, pollUntil: PollUntil): Promise<void> {
  const { formerMembers, machine, processes } = parts.core;
  const members = new Set(
    processes.all().filter((each) => isReceiver(each) && machine.hasEntriesOf(each.pid)),
  );
  if (members.size > 0) await pollUntil(() => takeSome(members, (each) => leaveGroups(parts, each)));
  // Peers pick a member until they have learned that it left.
  if (formerMembers.size > 0) await parts.messaging.receiver.awaitLateMessages();
}

/** Closes users' processes to other nodes, and gives up their groups and names. */
export async function stopAccepting(parts: NodeParts, pollUntil: PollUntil): Promise<void> {
  const { machine, processes } = parts.core;
  await leaveAllGroups(parts, pollUntil);
  processes.acceptsRemote = false;
  void pollUntil(() => !parts.leases?.offer((pid) => isIdle(processes.find(pid))), OFFER.everyMs);
  const holders = new Set(processes.all().filter(isReceiver));
  const hasSuccessor = () => machine.peers().some(({ id }) => !machine.isLeaving(id));
  await pollUntil(() => hasSuccessor() && takeSome(holders, (each) => releaseNames(parts, each), isIdle));
}

/** Returns true if no process is left. */
function takeSome(
  pending: Set<LocalProcess>,
  take: (process: LocalProcess) => void,
  isReady = (_: LocalProcess) => true,
) {
  const target = pending.size - PROCESSES_PER_POLL;
  for (const process of pending)
    if (pending.size > target && isReady(process) && pending.delete(process) && process.alive) take(process);
  return pending.size === 0;
}

function leaveGroups({ core, scopes }: NodeParts, process: LocalProcess): void {
  for (const { groups, scope } of scopes.all())
    for (const group of groups.groupsOf(process.pid)) {
      const member = core.machine.groups(scope)?.member(group, process.pid);
      if (member === undefined || isPresenceGroup(group)) continue;
      const pids = Array(member.joins).fill(process.pid);
      core.machineDriver.feed({ kind: "leave", scope, group, pids, isShutdown: true });
      const former = getOrCreate(core.formerMembers, keyOf(scope, group), () => new Map());
      former.set(process.pid, member);
      process.onEnd(() => former.delete(process.pid));
    }
}

function releaseNames({ core, scopes }: NodeParts, { pid }: LocalProcess): void {
  for (const { names, scope } of scopes.all())
    for (const name of names.namesOf(pid)) {
      core.formerHolders.set(keyOf(scope, name), pid);
      // This queues behind a `transfer` that is under way. If it fails, the name ends with the node.
      names.unregister(name, { pid }).catch(() => {});
    }
}
