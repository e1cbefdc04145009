import { nodeName } from "./safe-text.js";
import { counted, downWords, endWords, listed, said, verdictWords } from "./words.js";

/**
 * @typedef {import("./words.js").Part} Part
 * @typedef {import("./words.js").Tone} Tone
 * @typedef {import("./model.js").Reason} Reason
 * @typedef {"nodes" | "names" | "strict-names" | "groups"} Table
 *
 * A timeline event from the server.
 * @typedef {{ number: number, at: string, table: Table, event: string, scope?: string, reason?: Reason, name: string, node: string,
 *   pid: string, group: string, token: string, id: string, contenders: { pid: string, node: string }[],
 *   verdict: import("./words.js").Verdict }} Story
 *
 * A displayed entry: one event, or several consecutive events of the same kind.
 * @typedef {object} Entry
 * @property {number} key
 * @property {number} atMs
 * @property {Tone} tone
 * @property {Table | "clashes"} kind
 * @property {number} count
 * @property {Part[]} parts
 * @property {string} fold the merge key: later events with the same key are merged into this entry
 * @property {string[]} names the names or groups of the merged events
 *
 * @typedef {{ atMs: number, story: Story, isOutcome: boolean }} ClashEntry
 * @typedef {{ gained: number, lost: number, other: number }} Second
 */

/** Maximum entries and clashes that are kept for display. */
const MOST_ENTRIES = 400;
const MOST_CLASHES = 20;
/** The outcome and the verdict of a clash count as the same clash if they arrive within this time. */
const SAME_CLASH_MS = 10_000;
const MOST_NAMES = 200;
/** A name that is released and acquired again within `MOVE_MS` is shown as one move. Up to `MOST_ENDED` names are tracked. */
const MOVE_MS = 60_000;
const MOST_ENDED = 10_000;
/** Exit reasons that count as failures. */
const FAILURES = new Set(["nodeDown", "error", "killed", "leaseLost"]);
const FOLD_MS = 2_000;
const FOLD_ENTRIES = 12;
/** How many seconds of history the rate chart shows. */
export const SECONDS = 120;

/** Recent activity: timeline entries, clashes with their verdicts, and event counts per second. */
export class Timeline {
  /** Newest first. @type {Entry[]} */
  entries = [];
  /** Newest first. @type {ClashEntry[]} */
  clashes = [];
  /** Number of events that the server skipped, because too many happened at once. */
  missed = 0;
  #lastNumber = 0;
  #lastKey = 0;
  /** @type {Map<string, { node: string, pid: string, atMs: number, reason: Reason | undefined }>} */
  #ended = new Map();
  /** Event counts by second. @type {Map<number, Second>} */
  #seconds = new Map();

  /** Resets duplicate detection, because the server's event numbers start over. */
  restart() {
    this.#lastNumber = 0;
  }

  /** @param {Story} story */
  add(story) {
    // After a reconnect, the server may resend recent events.
    if (story.number <= this.#lastNumber) return;
    if (this.#lastNumber > 0 && story.number > this.#lastNumber + 1) {
      const missed = story.number - this.#lastNumber - 1;
      this.missed += missed;
      this.#tally(Date.parse(story.at), "other", missed);
    }
    this.#lastNumber = story.number;
    const atMs = Date.parse(story.at);
    const made = this.#entryOf(story, atMs);
    this.#tally(atMs, weightOf(made.tone));
    this.#noteClash(story, atMs);
    const alike = this.#alike(made.fold, atMs);
    if (alike !== undefined) {
      alike.count += 1;
      if (alike.names.length < MOST_NAMES) alike.names.push(...made.names);
      alike.parts = foldedWords(alike, story);
      return;
    }
    this.#lastKey += 1;
    this.entries.unshift({ ...made, key: this.#lastKey, atMs, count: 1 });
    this.entries.length = Math.min(this.entries.length, MOST_ENTRIES);
  }

  /**
   * Records a clash. A node that gets a whole table may see only the outcome: the loser's exit reason, which names the winner.
   *
   * @param {Story} story
   * @param {number} atMs
   */
  #noteClash(story, atMs) {
    const { event, name, node, pid, reason } = story;
    const isOutcome = event === "unregistered" && reason?.kind === "nameClash";
    if (event !== "clash" && !isOutcome) return;
    const place = this.clashes.findIndex(
      (each) => each.story.name === name && atMs - each.atMs < SAME_CLASH_MS,
    );
    // A verdict supersedes an outcome. Of two outcomes the later wins, because the earlier may have been provisional.
    if (isOutcome && this.clashes[place]?.isOutcome === false) return;
    if (this.clashes[place]?.isOutcome === true) this.clashes.splice(place, 1);
    const { winner } = reason ?? {};
    const won = winner === undefined ? [] : [{ pid: winner, node: winner.slice(0, winner.lastIndexOf("/")) }];
    const outcome = { contenders: [...won, { pid, node }], verdict: { keep: winner ?? "none" } };
    this.clashes.unshift({ atMs, story: isOutcome ? { ...story, ...outcome } : story, isOutcome });
    this.clashes.length = Math.min(this.clashes.length, MOST_CLASHES);
  }

  /**
   * Finds a recent entry to merge with. It need not be the last: a lost node's names and memberships are removed interleaved.
   *
   * @param {string} fold
   * @param {number} atMs
   */
  #alike(fold, atMs) {
    if (fold === "") return undefined;
    for (const entry of this.entries.slice(0, FOLD_ENTRIES)) {
      if (atMs - entry.atMs > FOLD_MS) return undefined;
      if (entry.fold === fold) return entry;
    }
    return undefined;
  }

  /**
   * Returns the event counts for each recent second, oldest first.
   *
   * @param {number} nowMs the current time by the node's clock
   * @returns {Second[]}
   */
  rates(nowMs) {
    const now = Math.floor(nowMs / 1_000);
    return Array.from(
      { length: SECONDS },
      (_, index) => this.#seconds.get(now - SECONDS + 1 + index) ?? { gained: 0, lost: 0, other: 0 },
    );
  }

  /**
   * @param {number} atMs
   * @param {keyof Second} what
   * @param {number} [count]
   */
  #tally(atMs, what, count = 1) {
    const second = Math.floor(atMs / 1_000);
    const tally = this.#seconds.get(second) ?? { gained: 0, lost: 0, other: 0 };
    tally[what] += count;
    this.#seconds.set(second, tally);
    if (this.#seconds.size <= 2 * SECONDS) return;
    for (const past of this.#seconds.keys()) if (past < second - SECONDS) this.#seconds.delete(past);
  }

  /**
   * @param {Story} story
   * @param {number} atMs
   * @returns {Omit<Entry, "key" | "atMs" | "count">}
   */
  #entryOf(story, atMs) {
    const { event, reason, scope, table } = story;
    const { parts, tone } = this.#words(story, atMs);
    const isNamed = table !== "nodes" && event !== "clash" && tone !== "moved";
    const about = reason?.kind === "nodeDown" ? (reason.node ?? "") : story.node;
    return {
      tone,
      parts: scope === undefined || scope === "default" ? parts : [...parts, " (scope ", said(scope), ")"],
      kind: event === "clash" ? "clashes" : table,
      fold: isNamed ? [table, event, about, reason?.kind, scope].join(" ") : "",
      names: isNamed ? [table === "groups" ? story.group : story.name] : [],
    };
  }

  /**
   * @param {Story} story
   * @param {number} atMs
   * @returns {{ tone: Tone, parts: Part[] }}
   */
  #words(story, atMs) {
    const { event, reason, table } = story;
    if (table === "nodes") return nodeWords(story);
    if (table === "groups") return groupWords(story);
    if (event === "clash")
      return { tone: "clash", parts: ["Clash over ", said(story.name), ": ", ...verdictWords(story)] };
    if (event === "registered" || event === "granted") return this.#begun(story, atMs);
    if (event === "updated") return { tone: "calm", parts: [said(story.name), " has new metadata"] };
    this.#noteEnd(story, atMs);
    if (reason?.kind === "nameClash")
      return {
        tone: "clash",
        parts: [said(story.name), " is taken from ", said(nodeName(story.node)), " in a clash"],
      };
    if (event === "ended")
      return {
        tone: "calm",
        parts: [
          "Lease of ",
          said(story.name),
          ` ended: token ${story.token} of `,
          said(nodeName(story.node)),
        ],
      };
    return {
      tone: toneOf(reason),
      parts: [said(story.name), ` (AP) is free: `, ...(reason === undefined ? ["ended"] : endWords(reason))],
    };
  }

  /**
   * @param {Story} story
   * @param {number} atMs
   * @returns {{ tone: Tone, parts: Part[] }}
   */
  #begun({ event, name, node, pid, table, token }, atMs) {
    const key = `${table} ${name}`;
    const before = this.#ended.get(key);
    this.#ended.delete(key);
    const isStrict = event === "granted";
    const what = isStrict ? `, token ${token}` : "";
    if (before === undefined || atMs - before.atMs > MOVE_MS)
      return {
        tone: "good",
        parts: [
          said(name),
          isStrict ? " (CP) granted to " : " (AP) registered by ",
          said(nodeName(node)),
          what,
        ],
      };
    if (before.pid === pid)
      return { tone: "good", parts: [said(name), " is with ", said(nodeName(node)), " again", what] };
    const ms = atMs - before.atMs;
    const after = ms < 50 ? "" : `, after ${(ms / 1_000).toFixed(1)} s`;
    const verb = FAILURES.has(before.reason?.kind ?? "") ? "failed over" : "moved";
    /** @type {Part[]} */
    const from = before.node === node ? [] : [" from ", said(nodeName(before.node))];
    const parts = [said(name), ` ${verb}`, ...from, " to ", said(nodeName(node)), what, after];
    // Do not highlight a move after a clash, because the verdict's entry has more detail.
    return { tone: before.reason?.kind === "nameClash" ? "calm" : "moved", parts };
  }

  /**
   * @param {Story} story
   * @param {number} atMs
   */
  #noteEnd({ name, node, pid, reason, table }, atMs) {
    const key = `${table} ${name}`;
    this.#ended.delete(key);
    this.#ended.set(key, { node, pid, atMs, reason });
    for (const oldest of this.#ended.keys()) {
      if (this.#ended.size <= MOST_ENDED) return;
      this.#ended.delete(oldest);
    }
  }
}

/**
 * @param {Story} story
 * @returns {{ tone: Tone, parts: Part[] }}
 */
function nodeWords({ event, name, reason }) {
  if (event === "up") return { tone: "good", parts: ["Node ", said(name), " is up"] };
  if (event === "suspect")
    return { tone: "warn", parts: ["Node ", said(name), " does not answer, and may be down"] };
  const isGoodbye = reason?.cause === "left" || reason?.cause === "replaced";
  const words = reason === undefined ? "went down" : downWords(reason);
  return { tone: isGoodbye ? "calm" : "bad", parts: ["Node ", said(name), ` is down: it ${words}`] };
}

/**
 * @param {Story} story
 * @returns {{ tone: Tone, parts: Part[] }}
 */
function groupWords({ event, group, node, reason }) {
  const who = said(nodeName(node));
  if (event === "joined") return { tone: "good", parts: [who, " joined group ", said(group)] };
  if (event === "updated")
    return { tone: "calm", parts: ["A member of ", said(group), " on ", who, " has new metadata"] };
  const why = reason === undefined || reason.kind === "released" ? [] : [" (", ...endWords(reason), ")"];
  return { tone: toneOf(reason), parts: [who, " left group ", said(group), ...why] };
}

/** @param {Reason | undefined} reason */
function toneOf(reason) {
  return reason?.kind === "nodeDown" || reason?.kind === "error" || reason?.kind === "leaseLost"
    ? "bad"
    : "calm";
}

/**
 * @param {Tone} tone
 * @returns {keyof Second}
 */
function weightOf(tone) {
  if (tone === "good" || tone === "moved") return "gained";
  return tone === "bad" ? "lost" : "other";
}

/** @type {Readonly<Record<string, readonly [one: string, many: string, verb: string]>>} */
const FOLDED = {
  "names registered": ["name", "names", "registered by"],
  "names updated": ["name", "names", "updated on"],
  "names unregistered": ["name", "names", "unregistered on"],
  "strict-names granted": ["lease", "leases", "granted to"],
  "strict-names ended": ["lease", "leases", "ended on"],
  "groups joined": ["membership", "memberships", "started on"],
  "groups updated": ["membership", "memberships", "updated on"],
  "groups left": ["membership", "memberships", "ended on"],
};

/**
 * @param {Entry} entry
 * @param {Story} story the last of the merged events
 * @returns {Part[]}
 */
function foldedWords(entry, story) {
  const { event, node, reason, scope, table } = story;
  const [one, many, verb] = FOLDED[`${table} ${event}`] ?? ["event", "events", "of"];
  const who = said(nodeName(node));
  const what = counted(entry.count, one, many);
  const distinct = [...new Set(entry.names)];
  const which = [
    ": ",
    ...listed(distinct.slice(0, 3), 3),
    entry.count > 3 && distinct.length > 3 ? " …" : "",
  ];
  const where = scope === undefined || scope === "default" ? [] : [" (scope ", said(scope), ")"];
  if (reason?.kind === "nodeDown") return [`${what} of `, who, " removed", ...which, ...where];
  return [`${what} ${verb} `, who, ...which, ...where];
}
