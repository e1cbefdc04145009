import { InvariantError } from "../../kernel/errors.ts";
import { incarnationOf } from "../../kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import { checkPubSubName } from "../../pubsub/names.ts";
import { judgeOf, type StandardSchema } from "../../pubsub/schema.ts";
import { checkMethodOptions, keysOf } from "../../runtime/option-checks.ts";
import type { NodeParts } from "../parts.ts";
import type { ClusterNode } from "../types.ts";
import { bring, makerOf, PRESENCE_OF_PUBSUB, PUBSUB_OF_NODE } from "./copies.ts";
import { NodePresence } from "./node-presence.ts";
import { NodePubSub } from "./node-pubsub.ts";
import { NodeTopics } from "./node-topics.ts";
import type {
  Presence,
  PubSub,
  PubSubByTopic,
  PubSubOptions,
  PubSubOptionsByTopic,
  TypedPubSubOptions,
} from "./types.ts";

const DEFAULT_NAME = "default";

/** Topics and presences by node and pub-sub name. All pub-subs with the same name share one instance. */
const topicsOf = new WeakMap<NodeParts, Map<string, NodeTopics>>();
const presencesOf = new WeakMap<NodeParts, Map<string, NodePresence>>();

/** One `phx_ref` generator per node, shared by all its presences, so that every ref is unique in the cluster. */
const refsOf = new WeakMap<NodeParts, () => string>();

/**
 * Creates a pub-sub that lasts as long as the node. It may be called more than once: pub-subs with the same name share topics.
 *
 * @throws InvalidArgumentError, BusClosedError
 */
export function createPubSub<Input, Output>(
  node: ClusterNode,
  options: TypedPubSubOptions<Input, Output>,
): PubSub<Input, Output>;
export function createPubSub<Schemas extends Readonly<Record<string, StandardSchema>>>(
  node: ClusterNode,
  options: PubSubOptionsByTopic<Schemas>,
): PubSubByTopic<Schemas>;
export function createPubSub(node: ClusterNode, options?: PubSubOptions): PubSub;
export function createPubSub(node: ClusterNode, options?: PubSubOptions): PubSub {
  return makerOf(node, PUBSUB_OF_NODE, "node", "startNode")(options) as PubSub;
}

const KNOWN = keysOf<PubSubOptions>({ name: true, messages: true });

/** The factory that a node carries for `createPubSub`. */
export function openPubSub(parts: NodeParts, options: PubSubOptions | undefined): PubSub {
  parts.core.checkOpen();
  const given = checkMethodOptions(options, "createPubSub", KNOWN);
  const name = checkPubSubName(given?.name ?? DEFAULT_NAME);
  const { messaging } = groupsOf(parts);
  const judge = judgeOf(given?.messages);
  const topics = sharedBy(topicsOf, parts, name, () => new NodeTopics(parts, messaging, name));
  const pubsub = new NodePubSub(parts, topics, messaging, name, judge);
  bring(pubsub, PRESENCE_OF_PUBSUB, () => openPresence(parts, name));
  return pubsub;
}

/**
 * Creates a presence tracker for the topics of a pub-sub.
 *
 * @throws InvalidArgumentError, BusClosedError
 */
export function createPresence(pubsub: PubSub<never, unknown>): Presence {
  return makerOf(pubsub, PRESENCE_OF_PUBSUB, "pubsub", "createPubSub")() as Presence;
}

function openPresence(parts: NodeParts, name: string): Presence {
  parts.core.checkOpen();
  return sharedBy(presencesOf, parts, name, () => {
    return new NodePresence(parts, groupsOf(parts), name, nextRefOf(parts));
  });
}

function nextRefOf(parts: NodeParts): () => string {
  const incarnation = incarnationOf(parts.core.self);
  let refs = 0;
  const nextRef =
    refsOf.get(parts) ??
    (() => {
      refs += 1;
      return `${incarnation}.${refs.toString(36)}`;
    });
  refsOf.set(parts, nextRef);
  return nextRef;
}

function sharedBy<T>(
  all: WeakMap<NodeParts, Map<string, T>>,
  parts: NodeParts,
  name: string,
  make: () => T,
): T {
  const byName = all.get(parts) ?? new Map<string, T>();
  all.set(parts, byName);
  const known = byName.get(name) ?? make();
  byName.set(name, known);
  return known;
}

function groupsOf({ scopes }: NodeParts) {
  const scope = scopes.get(DEFAULT_SCOPE);
  if (scope === undefined) throw new InvariantError("the default scope is open");
  return scope.groups;
}
