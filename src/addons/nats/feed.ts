import { createHash } from "node:crypto";
import type { Msg } from "nats";
import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { isPrivatePid, type Pid } from "../../kernel/ids.ts";
import { FEED_GROUP_PREFIX } from "../../kernel/internal-symbols.ts";
import { isThenable } from "../../kernel/user-code.ts";
import { logFieldsOf, parseBody } from "./messages.ts";
import { type BridgeParts, type Route, Subscriber } from "./subscriber.ts";
import { checkSyntax } from "./syntax.ts";
import type { FeedListener, Intake } from "./types.ts";

/** How long a closing reader stays subscribed while it waits for its successor. */
const HANDOVER_MS = 5_000;
/** How long a node waits until the others have seen its join or claim. A hanging peer must not hold up the feed. */
const SETTLE_MS = 500;
/** How long a close waits for the promises of listeners. */
const LISTENERS_MS = 30_000;

/** The metadata of a member of the feed's group. */
type Role = "standby" | "claiming" | "reading";

/** One node subscribes, which keeps the order. Its queue group lets the successor subscribe first, without duplicates. */
export async function feed(
  parts: BridgeParts,
  name: string,
  subject: string,
  listener: FeedListener,
): Promise<Intake> {
  const { node } = parts;
  checkSyntax("name", name);
  checkSyntax("wildcard", subject, "subject");
  if (typeof listener !== "function") throw new InvalidArgumentError("listener", listener, "a function");
  const group = `${FEED_GROUP_PREFIX}${name}:${subject}`;
  // NATS merges queue groups of one name across overlapping subjects, so the name depends on the subject too.
  const queue = createHash("sha256").update(`${node.cluster} ${group}`).digest("hex").slice(0, 24);
  const hasReader = (): boolean => firstMember(node, group, "reading") !== undefined;
  const subscriber: Subscriber = new Subscriber(parts, {
    name,
    finishMs: LISTENERS_MS,
    async beforeClose() {
      node.groups.leave(group, subscriber.process.pid);
      const mayLeave = (): boolean =>
        !subscriber.isListening || hasReader() || firstMember(node, group) === undefined;
      await subscriber.until(mayLeave, HANDOVER_MS);
    },
  });
  const route = { subject, queue, handle: handlerOf(subscriber, name, listener) };
  readWhileElected(node, group, subscriber, route).catch(subscriber.fail);
  // A reader that closes next must know of this node, or it would not wait for it.
  await settle(node);
  return subscriber.start(hasReader);
}

function settle(node: ClusterNode): Promise<unknown> {
  return node.settled({ timeoutMs: SETTLE_MS }).catch(() => undefined);
}

async function readWhileElected(
  node: ClusterNode,
  group: string,
  subscriber: Subscriber,
  route: Route,
): Promise<void> {
  const { pid, signal } = subscriber.process;
  const first = (role?: Role): Pid | undefined => firstMember(node, group, role);
  const isElected = (): boolean => (first("reading") ?? first("claiming") ?? first()) === pid;
  let role = "standby" as Role;
  const become = (next: Role): void => {
    role = next;
    if (subscriber.isOpen) node.groups.update(group, pid, () => next);
  };
  node.groups.join(group, pid, { meta: role });
  // A change of this member's role is an event too, which starts its next step.
  for await (const _ of node.groups.watch(group, { signal })) {
    if (!subscriber.isOpen) return;
    if (isElected() && role === "standby") {
      // Nodes that start together each see only themselves at first.
      become("claiming");
      await settle(node);
    } else if (isElected() && role === "claiming") {
      await subscriber.subscribe([route]);
      become("reading");
    } else if (!isElected() && role !== "standby") {
      become("standby");
      await subscriber.unsubscribe();
    }
  }
}

/** Ignores members that are not bridges, such as an HTTP session that joined the group first. */
function firstMember(node: ClusterNode, group: string, role?: Role): Pid | undefined {
  const members = node.groups.sharedMembers(group).filter(({ meta }) => role === undefined || meta === role);
  return members
    .map(({ pid }) => pid)
    .filter(isPrivatePid)
    .sort()[0];
}

function handlerOf(subscriber: Subscriber, name: string, listener: FeedListener): Route["handle"] {
  let dropped = 0;
  return async (message: Msg) => {
    const { data, subject } = message;
    let reason = "too many listeners are pending";
    try {
      subscriber.admit(data.length);
      reason = "its JSON is invalid or would lose data";
      const body = parseBody(message);
      reason = "the listener failed";
      const result = listener(body, { subject });
      if (isThenable(result)) await result;
    } catch (error) {
      dropped += 1;
      subscriber.log.warn(
        { feed: name, subject, dropped, ...logFieldsOf(error) },
        `A feed has dropped a message, because ${reason}.`,
      );
    } finally {
      subscriber.release(data.length);
    }
  };
}
