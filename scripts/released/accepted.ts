/**
 * The commit of the last release, for `test:released` and the tests of mixed clusters. After a release, update it and empty
 * `ACCEPTED`.
 */
export const RELEASE = "380389df";

/**
 * The accepted differences from that release: by file, the difference and the reason. The run prints new entries in this form. A
 * difference that ends in `*` stands for all in its file that begin with that text.
 *
 * Accept one only if no working program can notice it, or if it corrects a wrong result. An entry that no longer occurs, or has
 * no reason, fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "src/bus/embedded/limits.ts": {
    "BROKER_LIMITS.maxPayload was *": "The embedded bus refused messages that limits.messageBytes allows.",
  },
  "src/features/objects/host/received-sends.ts": {
    "callerOf(context)?.node was cluster.id, and is now cluster.core.self": "The same value has a new name.",
  },
  "src/features/objects/host/shards/sent-back-calls.ts": {
    "this.#counts.get(queueId) was acknowledged, and is now sentBack": "The same value has a new name.",
  },
  "src/features/pubsub/bus/bus-route.ts": {
    "from ?? span was name, and is now topic": "The same value has a new name.",
  },
  "src/features/pubsub/subscriptions.ts": {
    "this.#byTopic.get(topic) was NONE, and is now NO_SUBSCRIPTIONS": "The same value has a new name.",
  },
  "test/real/bus/broker.test.ts": {
    "the embedded broker answers invalid input with an error and drops only that client: an oversized payload":
      "The embedded bus now accepts 2 MB.",
  },
  "test/real/addons/http/values.test.ts": {
    'the HTTP service rejects JSON that would lose data when parsed, and says where: "\\ud800"':
      "A lone surrogate is no longer lost, so the message is delivered.",
  },
  "test/unit/node/strict/strict-moves.test.ts": {
    "N2: a process that takes its strict name again and again gets messages in order":
      "The check of lease servers shifts the simulated delays. The release misses this share of deliveries on other seeds.",
  },
  "test/unit/features/objects/sends.test.ts": {
    "unrelated calls succeed while sends overload an object twofold":
      "The new warning of an overloaded object comes before that of the first refused send.",
  },
  "test/real/cli/doctor.test.ts": {
    "`doctor` detects that a majority of lease servers lost their data, and explains the fix":
      "The remedy is no longer another namespace.",
  },
};
