/**
 * The commit of the last release, for `test:released` and the test of a mixed cluster. After a release, update it and empty
 * `ACCEPTED`.
 */
export const RELEASE = "4ed582d8";

/**
 * The accepted differences from that release: by file, the difference and the reason. The run prints new entries in this form. A
 * difference that ends in `*` stands for all in its file that begin with that text.
 *
 * Accept one only if no working program can notice it, or if it corrects a wrong result. An entry that no longer occurs, or has
 * no reason, fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "test/unit/cli/logger.test.ts": {
    "the CLI logs a library error with its stack and its cause":
      "It calls an internal logger directly. The node now serializes errors, without the messages of causes.",
  },
  "test/real/docs/api-doc.test.ts": {
    "TS2741 in line 73": "It lists every key of an options type, which has gained the optional duringDrain.",
  },
  "test/unit/addons/channels/client/connection.test.ts": {
    "the browser client resolves /socket to a WebSocket URL":
      "The client announces protocol 2.2.0, which earlier servers accept.",
    "the browser client resolves socket/ to a WebSocket URL":
      "The client announces protocol 2.2.0, which earlier servers accept.",
    "the browser client resolves http://127.0.0.1:81/s?b=1 to a WebSocket URL":
      "The client announces protocol 2.2.0, which earlier servers accept.",
    "the browser client resolves wss://127.0.0.1 to a WebSocket URL":
      "The client announces protocol 2.2.0, which earlier servers accept.",
    "the browser client's URL omits null and undefined parameters, and writes nested ones as a[b]=c":
      "The client announces protocol 2.2.0, which earlier servers accept.",
  },
  "test/unit/addons/channels/client/transports.test.ts": {
    "a polling client keeps its session token out of URLs, and leaves its topics when it closes":
      "The client announces protocol 2.2.0, which earlier servers accept.",
  },
  "test/unit/features/objects/caller/call-router.test.ts": {
    "a call follows its first redirect at once, and later redirects only after a delay":
      "Its fake of an internal interface lacks a new member.",
    "a call that a hosting node refused is resent after 100 ms, unless it was cancelled":
      "Its fake of an internal interface lacks a new member.",
  },
  "test/unit/features/objects/definition-hosting.test.ts": {
    "a refused one-way message to an object is counted, but not logged":
      "A discarded message now causes a warning.",
  },
  "test/real/tools/sim.test.ts": {
    'the simulator rejects the invalid command-line arguments ["--workload","moon"], and prints its usage':
      "The list has a new workload.",
  },
  "test/unit/cli/program.test.ts": {
    "has all of its options documented in the reference": "The release's manual lacks the new --timeout-ms.",
  },
  "test/unit/features/objects/host/activation/activation-lifecycle.test.ts": {
    "a save during onAlarm keeps the alarm due until the handler returns":
      "Its fake of an internal interface lacks a new member.",
    "the warning about a failed onAlarm says that the hook will run again":
      "Its fake of an internal interface lacks a new member.",
  },
  "test/unit/features/objects/host/host-tables.test.ts": {
    "the backoff after a failed object start doubles, and resets on success":
      "It compares an internal record, which has new fields.",
  },
  "test/unit/features/objects/host/shards/handover-messages.test.ts": {
    "a shard that moves back to its previous node gets its object states back exactly once":
      "Its fake of an internal interface lacks a new member.",
    "a node that cannot own a shard forwards the object states that it receives for the shard":
      "Its fake of an internal interface lacks a new member.",
  },
  "test/unit/features/objects/host/shards/host-departure.test.ts": {
    "*": "Its fake of an internal interface lacks a new member.",
  },
  "test/unit/features/objects/host/shards/host-handover.test.ts": {
    "a host that receives states but cannot acquire their shard forwards them if the shard is assigned to another host":
      "Its fake of an internal interface lacks a new member.",
    "a host that receives states but cannot acquire their shard does not forward them to itself":
      "Its fake of an internal interface lacks a new member.",
    "a host that receives states but cannot acquire their shard does not forward them if the shard is assigned to no host":
      "Its fake of an internal interface lacks a new member.",
    "a node that receives a shard of in-memory objects copies the states sent with it":
      "Its fake of an internal interface lacks a new member.",
    "a node that receives a shard of persistent objects reloads them from its store":
      "Its fake of an internal interface lacks a new member.",
  },
  "test/unit/features/objects/object-addresses.test.ts": {
    "a message sent to an object is copied, and failed sends are counted":
      "A discarded message now causes a warning.",
  },
  "test/unit/node/arguments.test.ts": {
    "node.drain() refuses an unknown option and lists the known ones": "The list has a new option.",
    "node.strictNames.register() refuses an unknown option and lists the known ones":
      "The list has a new option.",
  },
  "test/unit/node/strict/strict-messaging.test.ts": {
    "messages to a lease-backed name count as undelivered when the send queue is full":
      "It expects accepted sends to be dropped, which was a wrong result.",
  },
  "test run": {
    "Cannot read properties of undefined (reading 'mark')":
      "It comes from the fake in host-departure.test.ts.",
    "cluster.hasOpenSends is not a function": "It comes from the fake in host-departure.test.ts.",
    "Cannot destructure property 'hasBacklog' of 'this[#host].sends' as it is undefined.":
      "It comes from the fake in host-departure.test.ts.",
    no: "It comes from the fake in host-departure.test.ts.",
  },
};
