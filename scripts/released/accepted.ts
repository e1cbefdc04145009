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
};
