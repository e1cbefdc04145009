import { createHash } from "node:crypto";
import type { Msg } from "nats";
import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { isPrivatePid, type Pid } from "../../kernel/ids.ts";
import { FEED_GROUP_PREFIX } from "../../kernel/internal-symbols.ts";
import { pause } from "../../kernel/time/clock.ts";
import { isThenable } from "../../kernel/user-code.ts";
import { ServiceError } from "../web/problem.ts";
import { Backlog } from "./backlog.ts";
import { dropLog } from "./drop-log.ts";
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
/** How often a feed checks its connection. An iterator of `connection.status()` would outlive the feed. */
const CONNECTION_CHECK_MS = 250;
/** How long a reconnected standby lets the reader reconnect too. A needless takeover could reorder messages. */
const REJOIN_MS = 1_000;
const LOSSY_JSON = "its JSON has a number that would lose digits (send it as a string) or a repeated key";

/** The metadata of a member of the feed's group. While its bridge is disconnected, a member has none of these. */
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
    backlog: new Backlog(parts.clock, parts.limits),
    async beforeClose() {
      node.groups.leave(group, subscriber.process.pid);
      const mayLeave = (): boolean =>
        !subscriber.isListening || hasReader() || firstMember(node, group) === undefined;
      await subscriber.until(mayLeave, HANDOVER_MS);
    },
  });
  const route = { subject, queue, handle: handlerOf(parts, subscriber, name, listener) };
  readWhileElected(parts, group, subscriber, route).catch(subscriber.fail);
  // A reader that closes next must know of this node, or it would not wait for it.
  await settle(node);
  return subscriber.start(hasReader);
}

function settle(node: ClusterNode): Promise<unknown> {
  return node.settled({ timeoutMs: SETTLE_MS }).catch(() => undefined);
}

async function readWhileElected(
  { clock, connection, node }: BridgeParts,
  group: string,
  subscriber: Subscriber,
  route: Route,
): Promise<void> {
  const { pid, signal } = subscriber.process;
  const first = (role: Role): Pid | undefined => firstMember(node, group, role);
  const isElected = (): boolean => (first("reading") ?? first("claiming") ?? first("standby")) === pid;
  let role = "standby" as Role;
  let isConnected = true;
  const become = (next: Role): void => {
    role = next;
    if (subscriber.isOpen) node.groups.update(group, pid, () => (isConnected ? next : "disconnected"));
  };
  async function followConnection(): Promise<void> {
    for (; subscriber.isOpen; await pause(clock, CONNECTION_CHECK_MS, signal)) {
      if (isConnected === (connection.info !== undefined)) continue;
      if (isConnected)
        subscriber.log.warn(
          { subject: route.subject },
          "A feed is disconnected from NATS. Until it reconnects, only other nodes can receive its messages.",
        );
      else if (role === "standby") await pause(clock, REJOIN_MS, signal);
      isConnected = connection.info !== undefined;
      become(role);
    }
  }
  node.groups.join(group, pid, { meta: role });
  followConnection().catch(subscriber.fail);
  // A change of this member's role is an event too, which starts its next step.
  for await (const _ of node.groups.watch(group, { signal })) {
    if (!subscriber.isOpen) return;
    // A disconnected reader keeps its subscription until it has a successor, so that a reconnect resumes at once.
    if (!isConnected && first("reading") === undefined) continue;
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

function handlerOf(
  parts: BridgeParts,
  subscriber: Subscriber,
  name: string,
  listener: FeedListener,
): Route["handle"] {
  const logDrop = dropLog(parts, name, subscriber.process.signal);
  return async (message: Msg) => {
    const { data, subject } = message;
    let reason = "too many listeners are pending";
    try {
      subscriber.admit(data.length);
      reason = "it is not valid JSON";
      const body = parseBody(message);
      reason = "the listener failed";
      const result = listener(body, { subject });
      if (isThenable(result)) await result;
    } catch (error) {
      const isLossy = error instanceof ServiceError && error.code === "BAD_REQUEST";
      logDrop(isLossy ? LOSSY_JSON : reason, { subject, ...logFieldsOf(error) });
    } finally {
      subscriber.release(data.length);
    }
  };
}
