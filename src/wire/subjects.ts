import { createHash } from "node:crypto";
import { incarnationOf, isNodeId, makeNodeId, type NodeId, nameOfNode } from "../kernel/ids.ts";

/** A parsed subject: the frame's destination, and the token of the node name that sent it. */
export type Destination = (
  | { readonly kind: "all" }
  | { readonly kind: "scope"; readonly scopeHash: string }
  | { readonly kind: "node"; readonly node: NodeId }
  /** Whichever node currently runs under this name. */
  | { readonly kind: "name"; readonly name: string }
) & { readonly senderToken: string };

/** 16 bytes make hash collisions between clusters or scopes infeasible. */
const HASH_BYTES = 16;

/** Maximum number of cached parsed subjects: enough for a cluster with this many senders. */
const MAX_CACHED_SUBJECTS = 8_192;

/**
 * Builds and parses one node's subjects in a cluster. Each subject ends with a token for the sender's name, so that NATS
 * permissions can restrict a node to its own name. Cluster and scope names are hashed, because subjects cannot contain arbitrary
 * dots or spaces, and are limited in length.
 */
export class Subjects {
  /** This node's name as a subject token, as used in its subjects and in NATS permissions. */
  readonly token: string;
  /** The first bytes of the cluster's hash. Frames carry them too. */
  readonly clusterHash: Buffer;
  readonly all: string;
  /** The prefix of the subjects of topics that the bus routes. They do not name their sender. */
  readonly topics: string;
  readonly #prefix: string;
  readonly #cluster: string;
  readonly #parsed = new Map<string, Destination>();

  constructor(cluster: string, self: NodeId) {
    this.#cluster = cluster;
    this.clusterHash = hashOf(`rollcall/cluster\0${cluster}`);
    this.token = nameToken(nameOfNode(self));
    this.#prefix = `rc.${this.clusterHash.toString("base64url")}.`;
    this.all = `${this.#prefix}all.${this.token}`;
    this.topics = `${this.#prefix}topic.`;
  }

  scopeHash(scope: string): string {
    return hashOf(`rollcall/scope\0${this.#cluster}\0${scope}`).toString("base64url");
  }

  scope(scope: string): string {
    return `${this.#prefix}scope.${this.scopeHash(scope)}.${this.token}`;
  }

  /** Returns a node's private subject. If it has no subscriber, the node has no connection. */
  node(node: NodeId): string {
    return `${this.#prefix}node.${nameToken(nameOfNode(node))}.${incarnationOf(node)}.${this.token}`;
  }

  /** Returns the subject of whichever node runs under this name. */
  name(name: string): string {
    return `${this.#prefix}name.${nameToken(name)}.${this.token}`;
  }

  /** Turns a subject that this node would publish to into a pattern that matches it for every sender. */
  static withAnySender(own: string): string {
    return Subjects.withSender(own, "*");
  }

  /** Turns a subject that this node would publish to into the one that another sender uses. */
  static withSender(own: string, token: string): string {
    return `${own.slice(0, own.lastIndexOf(".") + 1)}${token}`;
  }

  /** Returns undefined if the subject does not belong to this cluster. */
  parse(subject: string): Destination | undefined {
    const known = this.#parsed.get(subject);
    if (known !== undefined) return known;
    if (this.#parsed.size >= MAX_CACHED_SUBJECTS) this.#parsed.clear();
    const destination = this.#parse(subject);
    if (destination !== undefined) this.#parsed.set(subject, destination);
    return destination;
  }

  #parse(subject: string): Destination | undefined {
    if (!subject.startsWith(this.#prefix)) return undefined;
    const tokens = subject.slice(this.#prefix.length).split(".");
    const senderToken = tokens.pop();
    if (senderToken === undefined || nameOfToken(senderToken) === undefined) return undefined;
    const [kind, first, second, ...rest] = tokens;
    if (rest.length > 0) return undefined;
    if (kind === "all" && first === undefined) return { kind, senderToken };
    if (first === undefined || first === "") return undefined;
    if (kind === "scope" && second === undefined) return { kind, scopeHash: first, senderToken };
    const name = nameOfToken(first);
    if (name === undefined) return undefined;
    if (kind === "name" && second === undefined) return { kind, name, senderToken };
    const node = makeNodeId(name, second ?? "");
    return kind === "node" && isNodeId(node) ? { kind, node, senderToken } : undefined;
  }
}

/** A node name as one token of a subject: `web.1` → `web=2E1`. */
export function nameToken(name: string): string {
  return name.replace(
    /[^A-Za-z0-9_-]/g,
    (char) => `=${char.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`,
  );
}

/** The inverse of `nameToken`. Returns undefined for a token that it would not produce, so that each name has only one token. */
function nameOfToken(token: string): string | undefined {
  const name = token.replace(/=([0-9A-F]{2})/g, (_match, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  return token !== "" && nameToken(name) === token ? name : undefined;
}

function hashOf(text: string): Buffer {
  return createHash("sha256").update(text).digest().subarray(0, HASH_BYTES);
}
