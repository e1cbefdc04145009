/** The commit of the last release. After a release, update it and remove the entries that the run then reports as stale. */
export const RELEASE = "78afcbb";

/**
 * The accepted differences from that release: by file, the difference as the run prints it, and the reason. Accept one only if no
 * working program can notice it, or if it corrects a wrong result. An entry that no longer occurs fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "test/real/api-doc.test.ts": {
    "the API reference covers every export and method":
      "The release's docs cannot list what was added since.",
  },
  "test/real/addons/http/live-page-connection.test.ts": {
    "the live dashboard searches all 100,000 registered names, although it lists only some":
      "The live page lists strict names apart, so a row no longer says AP. Its layout is not an API.",
  },
  "test/real/addons/http/sessions.test.ts": {
    "a second termination signal makes an HTTP server exit immediately":
      "A repeat within 0.5 s is now ignored, because under npm one Ctrl-C arrives twice and cut the drain short. A later one still exits.",
  },
};
