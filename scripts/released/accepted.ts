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
    "the installed rollcall command the installed command runs the simulator and the demo":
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
    "a waiter for a lease a node with many waiters polls less often":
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
