/**
 * The commit of the last release, for `test:released` and the test of a mixed cluster. After a release, update it and empty
 * `ACCEPTED`.
 */
export const RELEASE = "dcd1c72";

/**
 * The accepted differences from that release: by file, the difference and the reason. The run prints new entries in this form. A
 * difference that ends in `*` stands for all in its file that begin with that text.
 *
 * Accept one only if no working program can notice it, or if it corrects a wrong result. An entry that no longer occurs, or has
 * no reason, fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "test/real/docs/api-doc.test.ts": {
    "the API reference lists the default of every setting":
      "The release's page lacks the new limit singletonKeys.",
  },
  "test/unit/addons/channels/channel/handler-streams.test.ts": {
    "a change of the user's role does not restart a channel for a finished handler that took its signal":
      "It asserts that a demoted user keeps a feed, which was a wrong result.",
  },
  "test/unit/addons/channels/channel/reauthorize.test.ts": {
    "a token renewal keeps a channel whose finished handler took its abort signal":
      "It asserts that a demoted user keeps a feed, which was a wrong result.",
  },
  "test/unit/features/singleton/repeated.test.ts": {
    "a successful start resets a singleton's backoff and its reported failure":
      "It compares a candidate's internal metadata, which has more fields now.",
  },
  "test/unit/features/singleton/singleton-callbacks.test.ts": {
    "a singleton's cleanup function runs once when leave() is called":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a singleton's cleanup function runs once when its node stops":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a singleton's cleanup function runs once when another process takes over its name":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a singleton whose start() returns the unsupported value*":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a singleton stops without a warning if its cleanup function returns an unserializable value":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a singleton fails over after limits.singletonMs if its start callback hangs":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a singleton fails over after limits.singletonMs if its stop callback hangs":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a node abandons a singleton's hanging start() 30 s after singleton.leave() is called":
      "It expects no other log line. A singleton's start and end are now logged.",
    "a lease-backed singleton does not start on another node while its stop() hangs":
      "It expects no other log line. A singleton's start and end are now logged.",
  },
  "test/unit/features/singleton/singleton.test.ts": {
    "a singleton's handed-over state includes calls that finish while it stops":
      "It expects a queued call to fail in a move. That call now succeeds (N1).",
    "a singleton that exceeds the node's limit on watchers reports the failure and backs off":
      "It expects a job to fail at limits.watches. Jobs no longer use that limit.",
  },
  "test/unit/global/clash/clash-coordinator.test.ts": {
    "a node catches up on replication before it picks a name conflict's winner":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a name conflict is resolved once replication catches up, even if the name is unchanged":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a busy peer cannot postpone the resolution of a name conflict forever":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a name conflict's coordinator restarts the two-phase commit when the winner's commit fails":
      "Its stand-in for an internal class lacks the new method definitionOf.",
  },
  "test/unit/global/clash/clash-phases.test.ts": {
    "resolving a name conflict waits for a competing node's updates, unless their source goes down":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "resolving a name conflict waits for third-party updates that a competing node has seen, unless their source goes down":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a conflict resolver's timeout counts from its call, and its late result is ignored":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "the commit message of a name conflict describes the competing registrations in their latest state":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a name conflict's commit is resent until it is acknowledged, and counted once":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a name conflict's result counts as committed once it appears in the winner's log":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a name conflict's result is discarded if the winner's log shows a newer registration instead":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a conflict resolver's decision to free a name is discarded if the coordinator's registration has changed meanwhile":
      "Its stand-in for an internal class lacks the new method definitionOf.",
    "a coordinator forgets a committed name conflict when the loser's node goes down":
      "Its stand-in for an internal class lacks the new method definitionOf.",
  },
  "test/unit/node/scopes/replication-warnings.test.ts": {
    "a long bus outage is logged once, and a short one is not logged":
      "It expects no other warning. A lost node is now logged.",
  },
  "test/unit/node/strict/holders.test.ts": {
    "a process that has released a lease-backed name gets no more messages sent to that name":
      "The send now goes back to its sender, so that node counts it as undelivered.",
  },
  "test/unit/features/objects/host/alarms/alarm-failures.test.ts": {
    "an alarm is retried within seconds if its object fails to start*":
      "It expects no other log line. A node that leaves is now logged as info.",
    "an object without an alarm handler keeps its stored alarm*":
      "It expects no other log line. A node that leaves is now logged as info.",
  },
  "test/unit/features/objects/host/shards/drain-shards.test.ts": {
    "an object's stop hook can call another object*":
      "It expects no other log line. A node that leaves is now logged as info.",
    "a running singleton can still call objects while the only node drains":
      "It expects an empty log. A singleton's start is now logged as info.",
  },
  "test/unit/features/objects/host/shards/drain-together.test.ts": {
    "calls from objects' stop hooks are served when all hosting nodes drain together*":
      "It expects no other log line. A node that leaves is now logged as info.",
    "messages from objects' stop hooks are delivered while*":
      "It expects no other log line. A node that leaves is now logged as info.",
  },
  "test/unit/addons/channels/connection.test.ts": {
    "concurrent channel joins wait for replication in batches, not once per topic":
      "It counts calls of settled(). The node now batches their questions itself.",
  },
  "test/unit/testing/long-waits.test.ts": {
    "a singleton moves only after a crash*": "It expects no warning after a kill. A lost node is now logged.",
  },
  "test/real/tools/demo.test.ts": {
    "the demo prints its usage and exits with 2 on an unknown option":
      "The usage line named npm run demo, which an installed package does not have.",
  },
  "test/real/package/package.test.ts": {
    "the installed command runs the simulator and the demo":
      "The usage line named npm run demo, which an installed package does not have.",
  },
  "test/real/tools/sim.test.ts": {
    'the simulator rejects the invalid command-line arguments ["--workload","moon"]*':
      "The message lists the workloads, and there are new ones.",
  },
  "test/real/examples/todo-lists.test.ts": {
    "the todo example with*": "It expects no warning after a kill. A lost node is now logged.",
  },
  "test/unit/lease/quorum/acquisition.test.ts": {
    "a node with many waiters polls less often":
      "A long queue for one name no longer slows the polls of a node's first waiters. Many names still do.",
  },
  "test/unit/lease/quorum/quorum-replies.test.ts": {
    "releasing a lease notifies waiters only after all servers reply, if servers disagree on who is next":
      "A stopping node never got the last reply, so the first waiter missed its turn.",
  },
  "test/unit/global/commands/local-commands.test.ts": {
    "a metadata update fails if the name was registered anew before the reply arrived":
      "The update was written, and the name has a holder. NoSuchNameError was a wrong result (N5).",
    "a call to update a name gives up if the name keeps moving between nodes":
      "The update now runs again on the new holder. NoSuchNameError was a wrong result (N5).",
  },
};
