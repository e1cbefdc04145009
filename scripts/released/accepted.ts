/**
 * The commit of the last release, for `test:released` and the tests of mixed clusters. After a release, update it and empty
 * `ACCEPTED`.
 */
export const RELEASE = "c1ca2f8b";

/**
 * The accepted differences from that release: by file, the difference and the reason. The run prints new entries in this form. A
 * difference that ends in `*` stands for all in its file that begin with that text.
 *
 * Accept one only if no working program can notice it, or if it corrects a wrong result. An entry that no longer occurs, or has
 * no reason, fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "src/node/messaging/early-messages.ts": {
    "MAX_EARLY_BYTES was 8 * 1024 * 1024, and is now 2 * MAX_SERVER_BACKLOG_BYTES":
      "The limit is higher, so messages that were dropped after a long stall now arrive.",
  },
  "src/wire/flow-control.ts": {
    "MAX_OWN_DELAY_MS was 1_000, and is now 15_000": "Flow control allows for the jobs of a busy node.",
  },
  "test/real/cli/inspect.test.ts": {
    "one `inspect` names five troubles in three OS processes, as the guide shows":
      "One heading of the text for people has changed, because its list also counts watches.",
  },
  "test/real/docs/api-doc.test.ts": {
    "the API reference lists the default of every setting":
      "The old manual lacks the new setting limits.streamBytes.",
  },
  "test/real/drivers/jetstream/faults.test.ts": {
    "a reconnecting node loses its leases if JetStream compacted log entries it had not read":
      "Entries now stay for ttlMs, so that a short break costs a node no lease.",
  },
  "test/real/drivers/jetstream/server-setups.test.ts": {
    "the lease log is shortened under a small *":
      "Entries now stay for ttlMs, so that a short break costs a node no lease.",
  },
  "test/unit/addons/client-pitfalls.test.ts": {
    "Socket.IO reports no error after a split of 140000 ms":
      "The dropped events are now reported to onError.",
  },
  "test/unit/api/inspect.test.ts": {
    "counts rank the cluster's labels, which end before a string":
      "A process without a handler has a label instead of an empty one.",
  },
  "test/unit/node/connectivity/slow-paths.test.ts": {
    "a lease request fails with an explanation when a round trip to the servers takes 3000 ms":
      "The lookup now succeeds.",
  },
};
