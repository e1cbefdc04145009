/** The commit of the last release. After a release, update it and remove the entries that the run then reports as stale. */
export const RELEASE = "78afcbb";

const UNLISTED_FEED =
  "Matching events that sharedFeeds does not list withheld ordinary io.local emits. Only listed feeds were promised to be exact.";
const FIXED_PAUSE =
  "Growing pauses left a remounted list empty for 14 s and more. A room's resets now share one pause of at most 2 s.";

/**
 * The accepted differences from that release: by file, the difference as the run prints it, and the reason. Accept one only if no
 * working program can notice it, or if it corrects a wrong result. An entry that no longer occurs fails the run.
 */
export const ACCEPTED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "test/real/api-doc.test.ts": {
    "the API reference covers every export and method":
      "The release's docs cannot list what was added since.",
  },
  "test/real/package.test.ts": {
    "every sub-path of the package is imported by a test program":
      "The release's programs cannot import rollcall/nats, which was added since.",
  },
  "test/real/two-copies.test.ts": {
    "instanceof works for error classes across two copies of the package":
      "The test takes every export whose name ends in Error for a class, and so also the new function defineError.",
  },
  "test/real/addons/http/live-page-connection.test.ts": {
    "the live dashboard searches all 100,000 registered names, although it lists only some":
      "The live page lists strict names apart, so a row no longer says AP. Its layout is not an API.",
  },
  "test/real/addons/http/sessions.test.ts": {
    "a second termination signal makes an HTTP server exit immediately":
      "A repeat within 0.5 s is now ignored, because under npm one Ctrl-C arrives twice and cut the drain short. A later one still exits.",
  },
  "test/real/addons/socket-io/recovery-feeds.test.ts": {
    "has no gap or repeat after a move: the new server is behind": UNLISTED_FEED,
    "has no gap or repeat after a move: the new server is ahead": UNLISTED_FEED,
    "has no gap or repeat after a move: the new server has not begun": UNLISTED_FEED,
    "has no gap or repeat after a move: the new server began later": UNLISTED_FEED,
    "has no gap or repeat after a move: equal items, and the new server is behind": UNLISTED_FEED,
    "has no gap or repeat after a move: equal items, and the new server is ahead": UNLISTED_FEED,
    "has no gap or repeat after a move: the servers have two items in different orders": UNLISTED_FEED,
    "has no repeat if the client moves on before its new server has caught up": UNLISTED_FEED,
    "has no gap if the old server stops passing it on before it closes": UNLISTED_FEED,
  },
  "test/unit/addons/channels/client/room.test.ts": {
    "the browser client slows down an endless reload loop in a UI component that resubscribes right after each reload":
      FIXED_PAUSE,
    "the browser client slows down an endless reload loop in a UI component that resubscribes after each slow reload":
      FIXED_PAUSE,
    "replacing a channel's reset listener makes the browser client replay recent messages to existing listeners":
      "That replay repeated messages to other components, so a counter showed 6 for 3.",
    "frequent remounts of one UI component do not delay another component's initial data load": FIXED_PAUSE,
  },
};
