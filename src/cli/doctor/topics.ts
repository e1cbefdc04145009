import { readPermission } from "../../clients/nats/client.ts";
import {
  BusClosedError,
  type ClusterNode,
  createPresence,
  createPubSub,
  LimitExceededError,
  type PubSub,
} from "../../index.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { type Finding, ok, skipped, warn } from "./finding.ts";

/** NATS does not tell its subscription limit, so the node tries these numbers of topics. The server logs each one that it refuses. */
const TOPIC_COUNTS = [10, 100, 1_000, 5_000];
const STEP_TIMEOUT_MS = 3_000;

const SUBJECTS = '"rc.*.topic.>"';
const ONLY_IF_USED = 'If a pub-sub or channels use routing "bus",';

/** Checks whether NATS allows what `routing: "bus"` needs. Problems are only warnings, because a cluster may not use it. */
export class TopicCheck {
  readonly #denied = new Set<"publish" | "subscribe">();
  #opened: { readonly node: ClusterNode; readonly pubsub: PubSub } | undefined;

  /** Creates a pub-sub. The node then tries the permissions, and logs those that are missing. */
  begin(node: ClusterNode): void {
    this.#opened = { node, pubsub: createPubSub(node, { name: "rollcall-doctor", routing: "bus" }) };
  }

  /** Returns true if the log line reports a refusal that this check has caused. */
  takesLog({ bus }: Readonly<Record<string, unknown>>, message: string): boolean {
    if (!message.includes('routing "bus"')) return false;
    const operation = typeof bus === "string" ? readPermission(bus)?.operation : undefined;
    if (operation !== undefined) this.#denied.add(operation === "publish" ? "publish" : "subscribe");
    return true;
  }

  async finish(): Promise<readonly Finding[]> {
    if (this.#opened === undefined) return [];
    const limit = await trySubscriptions(this.#opened.node, this.#opened.pubsub);
    if (this.#denied.size === 0) return [limit];
    return [...this.#denied]
      .sort()
      .map((verb) =>
        warn(
          "topics",
          `NATS does not allow this user to ${verb} to ${SUBJECTS}.`,
          `${ONLY_IF_USED} add this subject to the user's ${verb} permissions.`,
        ),
      );
  }
}

async function trySubscriptions(node: ClusterNode, pubsub: PubSub): Promise<Finding> {
  const subscriber = node.spawn();
  let topics = 0;
  try {
    for (const count of TOPIC_COUNTS) {
      for (; topics < count; topics += 1) pubsub.subscribe(String(topics), subscriber);
      // Like `settled()`, this waits for the server's verdict, but not for other nodes, which may hang.
      await createPresence(pubsub).fetch(String(count), { timeoutMs: STEP_TIMEOUT_MS });
    }
    return ok("topics", `NATS allows routing "bus", with at least ${topics} topics per node.`);
  } catch (error) {
    if (error instanceof BusClosedError)
      return warn("topics", error.message, `${ONLY_IF_USED} allow two NATS connections for each node.`);
    if (!(error instanceof LimitExceededError && error.limit === "max_subscriptions"))
      return skipped("topics", `The check did not finish: ${messageOf(error)}`);
    return warn(
      "topics",
      `NATS refused subscriptions when a node tried ${topics} topics.`,
      `${ONLY_IF_USED} raise max_subscriptions of the server, the account or the user. A node needs one for each of its topics, and one more for a topic's presence.`,
    );
  }
}
