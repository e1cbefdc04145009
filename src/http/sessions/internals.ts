import { SHARD_SCOPE } from "../../global/table-limits.ts";
import { isPid, isPrivatePid, type Pid } from "../../kernel/ids.ts";
import { CHANNELS_GROUP_PREFIX } from "../../kernel/internal.ts";
import { quote } from "../../kernel/quote.ts";
import type { ClusterNode, Scope } from "../../node/types.ts";
import { SERVICE_SCOPE } from "../health.ts";
import { ServiceError } from "../problem.ts";

/** The object types of channel histories. */
const OWN_TYPE = /^rollcall\.history\./;
/** Groups whose members are Rollcall's own processes. */
const PROCESS_GROUP = /^(?:objects-missed$|(?:objects|singleton|socket\.io|rollcall\.channels):)/;
const PRESENCE_GROUP = /^presence:[\w-]{1,64}:/;
const TOPIC_GROUP = /^pubsub:([\w-]{1,64}):/;
const DEFAULT_CHANNELS_NAME = /^channels(?:-[0-9a-f]{12})?$/;

/**
 * Keeps clients away from Rollcall's own processes. These trust their messages, because only nodes send them: an object host
 * takes states from them, and a Socket.IO server emits. No token lifts this, since states have routes of their own.
 */
export class Internals {
  readonly #node: ClusterNode;
  readonly #services: Scope;

  /** @param services the scope in which each HTTP service registers its relay */
  constructor(node: ClusterNode, services: Scope) {
    this.#node = node;
    this.#services = services;
  }

  /** True if the pid is the relay of an HTTP service. */
  isService(pid: Pid): boolean {
    return this.#services.names.namesOf(pid).length > 0;
  }

  /** @throws ServiceError if clients may not send to this process */
  checkPid(pid: string): void {
    // The node explains what is wrong with an invalid pid.
    if (!isPid(pid)) return;
    // Nodes of 0.2.0 and earlier have no private pids. Their processes are known by what they have joined or registered.
    const isOwn =
      isPrivatePid(pid) ||
      this.isService(pid) ||
      this.#node.groups.groupsOf(pid).some((group) => PROCESS_GROUP.test(group));
    if (isOwn) throw forbidden("process", pid);
  }

  /** @throws ServiceError if clients may not register or call the names of this scope */
  checkScope(scope: string): void {
    if (scope === SHARD_SCOPE || scope === SERVICE_SCOPE) throw forbidden("scope", scope);
  }

  /** @throws ServiceError if clients may not call objects of this type */
  checkObjectType(type: string): void {
    if (OWN_TYPE.test(type)) throw forbidden("object type", type);
  }

  /** @throws ServiceError if clients may not join this group or publish to it */
  checkGroup(scope: string, group: string): void {
    this.checkScope(scope);
    if (scope !== "default") return;
    if (PROCESS_GROUP.test(group) || PRESENCE_GROUP.test(group) || this.#isChannelTopic(group))
      throw forbidden("group", group);
  }

  #isChannelTopic(group: string): boolean {
    const name = TOPIC_GROUP.exec(group)?.[1];
    if (name === undefined) return false;
    const { groups } = this.#node;
    if (groups.count(CHANNELS_GROUP_PREFIX + name) > 0) return true;
    // Channel servers of 0.2.0 do not join that group, but each subscribes to this topic.
    return DEFAULT_CHANNELS_NAME.test(name) && groups.count(`pubsub:${name}:phoenix`) > 0;
  }
}

function forbidden(what: string, name: string): ServiceError {
  return new ServiceError(
    "FORBIDDEN",
    `The ${what} ${quote(name)} is internal to Rollcall. Clients cannot use it.`,
  );
}
