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
  "test/unit/global/commands/local-commands.test.ts": {
    "a metadata update fails if the name was registered anew before the reply arrived":
      "The update was written, and the name has a holder. NoSuchNameError was a wrong result (N5).",
    "a call to update a name gives up if the name keeps moving between nodes":
      "The update now runs again on the new holder. NoSuchNameError was a wrong result (N5).",
  },
};
