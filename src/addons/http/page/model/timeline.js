import {
  describeEnd,
  describeNodeDown,
  describeVerdict,
  formatList,
  hasEnded,
  pluralize,
  userText,
} from "../text/format.js";
import { nodeName } from "../text/safe-text.js";
import { isOneOffNode, labelOfStrictName } from "./internal-names.js";

/**
 * @typedef {import("../text/format.js").Part} Part
 * @typedef {import("../text/format.js").Tone} Tone
 * @typedef {import("./model.js").Reason} Reason
 * @typedef {"nodes" | "names" | "strict-names" | "groups"} Table
 *
 * A timeline event from the server.
 * @typedef {{ number: number, at: string, table: Table, event: string, scope?: string, reason?: Reason, name: string, node: string,
 *   pid: string, group: string, token: string, permit?: number, id: string, contenders: { pid: string, node: string }[],
 *   verdict: import("../text/format.js").Verdict, wentAway?: boolean, internal?: boolean }} TimelineEvent
 *
 * A displayed entry: one event, or several consecutive events of the same kind.
 * @typedef {object} Entry
 * @property {number} key
 * @property {number} atMs
 * @property {Tone} tone
 * @property {Table | "clashes" | "updates"} kind
 * @property {boolean} isInternal true if it is about an internal group or a one-off command-line node
 * @property {number} count
 * @property {Part[]} parts
 * @property {string} mergeKey the merge key: later events with the same key are merged into this entry
 * @property {string[]} names the names or groups of the merged events
 *
 * @typedef {{ atMs: number, timelineEvent: TimelineEvent, isOutcome: boolean }} ClashEntry
 * @typedef {{ gained: number, lost: number, other: number }} EventCounts
 */

/** Maximum entries of each kind, and clashes, that are kept for display. */
const MAX_ENTRIES = 400;
const MAX_CLASHES = 20;
/** The outcome and the verdict of a clash count as the same clash if they arrive within this time. */
const SAME_CLASH_MS = 10_000;
const MAX_NAMES = 200;
/** A name that is released and acquired again within `MOVE_MS` is shown as one move. Up to `MAX_ENDED` names, and nodes, are tracked. */
const MOVE_MS = 60_000;
const MAX_ENDED = 10_000;
/** Exit reasons that count as failures. */
const FAILURES = new Set(["nodeDown", "error", "killed", "leaseLost"]);
const MERGE_WINDOW_MS = 2_000;
const MERGE_LOOKBACK = 12;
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
  /** True once the page or its server has dropped an old event for lack of room. */
  isCut = false;
  #lastNumber = 0;
  #lastAtMs = Number.NEGATIVE_INFINITY;
  /** The number of entries in each room. @type {Map<string, number>} */
  #roomSizes = new Map();
  /** The nodes that are suspect or down, by id. @type {Map<string, Reason>} */
  #lostNodes = new Map();
  #lastKey = 0;
  /** @type {Map<string, { node: string, pid: string, atMs: number, reason: Reason | undefined }>} */
  #ended = new Map();
  /** Event counts by second. @type {Map<number, EventCounts>} */
  #seconds = new Map();

  /** Resets duplicate detection, because the server's event numbers start over. */
  restart() {
    this.#lastNumber = 0;
  }

  /**
   * Adds the events that the server still has, which are the latest of each kind.
   *
   * @param {readonly TimelineEvent[]} events oldest first
   */
  catchUp(events) {
    const isNewServer = this.#lastNumber === 0;
    const knownUntilMs = this.#lastAtMs;
    for (const timelineEvent of events) {
      if (isNewServer) {
        // The page has missed nothing: these gaps are from before it connected.
        if (timelineEvent.number > this.#lastNumber + 1) this.isCut = true;
        // The page has the older events from its last server.
        const isKnown = Date.parse(timelineEvent.at) <= knownUntilMs;
        this.#lastNumber = isKnown ? timelineEvent.number : timelineEvent.number - 1;
      }
      this.add(timelineEvent);
    }
  }

  /** @param {TimelineEvent} received */
  add(received) {
    // After a reconnect, the server may resend recent events.
    if (received.number <= this.#lastNumber) return;
    const atMs = Date.parse(received.at);
    if (this.#lastNumber > 0 && received.number > this.#lastNumber + 1) {
      const missed = received.number - this.#lastNumber - 1;
      this.missed += missed;
      this.#tally(atMs, "other", missed);
    }
    this.#lastNumber = received.number;
    this.#lastAtMs = atMs;
    if (received.table === "nodes") this.#recordNode(received);
    const timelineEvent = this.#interpret(received);
    const entry = this.#entryOf(timelineEvent, atMs);
    this.#tally(atMs, counterFor(entry.tone));
    this.#recordClash(timelineEvent, atMs);
    const similar = this.#findMergeTarget(entry, atMs);
    if (similar !== undefined) {
      similar.count += 1;
      if (similar.names.length < MAX_NAMES) similar.names.push(...entry.names);
      similar.parts = describeMerged(similar, timelineEvent);
      return;
    }
    this.#lastKey += 1;
    this.entries.unshift({ ...entry, key: this.#lastKey, atMs, count: 1 });
    this.#makeRoom(roomOf(entry));
  }

  /** @param {string} room where an entry was just added */
  #makeRoom(room) {
    const size = this.#roomSizes.get(room) ?? 0;
    if (size < MAX_ENTRIES) {
      this.#roomSizes.set(room, size + 1);
      return;
    }
    this.entries.splice(
      this.entries.findLastIndex((entry) => roomOf(entry) === room),
      1,
    );
    this.isCut = true;
  }

  /** @param {TimelineEvent} timelineEvent */
  #recordNode({ event, id, reason }) {
    this.#lostNodes.delete(id);
    if (event !== "up") this.#lostNodes.set(id, reason ?? { kind: "nodeDown", node: id, cause: "silent" });
    dropOldest(this.#lostNodes);
  }

  /**
   * Fills in what the server's event does not say directly. A lease ends without a reason, so the state of its node tells.
   *
   * @param {TimelineEvent} timelineEvent
   * @returns {TimelineEvent}
   */
  #interpret(timelineEvent) {
    const { event, name, node, table } = timelineEvent;
    if (timelineEvent.reason?.evicted) return { ...timelineEvent, reason: { kind: "evicted" } };
    if (table !== "strict-names") return timelineEvent;
    const reason = event === "ended" ? this.#lostNodes.get(node) : undefined;
    return { ...timelineEvent, name: labelOfStrictName(name), ...(reason && { reason }) };
  }

  /**
   * Records a clash. A node that gets a whole table may see only the outcome: the loser's exit reason, which names the winner.
   *
   * @param {TimelineEvent} timelineEvent
   * @param {number} atMs
   */
  #recordClash(timelineEvent, atMs) {
    const { event, name, node, pid, reason } = timelineEvent;
    const isOutcome = event === "unregistered" && reason?.kind === "nameClash";
    if (event !== "clash" && !isOutcome) return;
    const index = this.clashes.findIndex(
      (each) => each.timelineEvent.name === name && atMs - each.atMs < SAME_CLASH_MS,
    );
    // A verdict supersedes an outcome. Of two outcomes the later wins, because the earlier may have been provisional.
    if (isOutcome && this.clashes[index]?.isOutcome === false) return;
    if (this.clashes[index]?.isOutcome === true) this.clashes.splice(index, 1);
    const { winner } = reason ?? {};
    const won = winner === undefined ? [] : [{ pid: winner, node: winner.slice(0, winner.lastIndexOf("/")) }];
    const outcome = { contenders: [...won, { pid, node }], verdict: { keep: winner ?? "none" } };
    this.clashes.unshift({
      atMs,
      timelineEvent: isOutcome ? { ...timelineEvent, ...outcome } : timelineEvent,
      isOutcome,
    });
    this.clashes.length = Math.min(this.clashes.length, MAX_CLASHES);
  }

  /**
   * Finds a recent entry to merge with. It need not be the last: a lost node's names and memberships are removed interleaved.
   *
   * @param {Pick<Entry, "kind" | "mergeKey" | "names">} added
   * @param {number} atMs
   */
  #findMergeTarget({ kind, mergeKey, names: [name = ""] }, atMs) {
    if (mergeKey === "") return undefined;
    for (const entry of this.entries.slice(0, MERGE_LOOKBACK)) {
      if (atMs - entry.atMs > MERGE_WINDOW_MS) return undefined;
      if (entry.mergeKey === mergeKey) return entry;
      // The changes of one name's holder must stay in order.
      if (entry.kind === kind && kind.endsWith("names") && entry.names.includes(name)) return undefined;
    }
    return undefined;
  }

  /**
   * Returns the event counts for each recent second, oldest first.
   *
   * @param {number} nowMs the current time by the node's clock
   * @returns {EventCounts[]}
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
   * @param {keyof EventCounts} what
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
   * @param {TimelineEvent} timelineEvent
   * @param {number} atMs
   * @returns {Omit<Entry, "key" | "atMs" | "count">}
   */
  #entryOf(timelineEvent, atMs) {
    const { event, reason, scope, table } = timelineEvent;
    const { parts, tone } = this.#describe(timelineEvent, atMs);
    const isMerged = table !== "nodes" && event !== "clash" && tone !== "moved";
    const subject = reason?.kind === "nodeDown" ? (reason.node ?? "") : timelineEvent.node;
    const isInternal = table === "nodes" ? isOneOffNode(timelineEvent.name) : timelineEvent.internal === true;
    return {
      tone,
      isInternal,
      parts:
        scope === undefined || scope === "default" ? parts : [...parts, " (scope ", userText(scope), ")"],
      kind: event === "clash" ? "clashes" : event === "updated" ? "updates" : table,
      mergeKey: isMerged ? [table, event, subject, reason?.kind, scope, isInternal].join(" ") : "",
      names: [table === "groups" ? timelineEvent.group : timelineEvent.name],
    };
  }

  /**
   * @param {TimelineEvent} timelineEvent
   * @param {number} atMs
   * @returns {{ tone: Tone, parts: Part[] }}
   */
  #describe(timelineEvent, atMs) {
    const { event, reason, table } = timelineEvent;
    if (table === "nodes") return describeNodeEvent(timelineEvent);
    if (table === "groups") return describeGroupEvent(timelineEvent);
    if (event === "clash")
      return {
        tone: "clash",
        parts: ["Clash over ", userText(timelineEvent.name), ": ", ...describeVerdict(timelineEvent)],
      };
    if (event === "registered" || event === "granted") return this.#describeRegistration(timelineEvent, atMs);
    if (event === "updated")
      return { tone: "calm", parts: [userText(timelineEvent.name), " has new metadata"] };
    this.#recordEnd(timelineEvent, atMs);
    if (reason?.kind === "nameClash")
      return {
        tone: "clash",
        parts: [
          userText(timelineEvent.name),
          " is taken from ",
          userText(nodeName(timelineEvent.node)),
          " in a clash",
        ],
      };
    if (event === "ended")
      return {
        tone: "calm",
        parts: [
          "Lease of ",
          userText(timelineEvent.name),
          ` ended: ${describeLease(timelineEvent)} of `,
          userText(nodeName(timelineEvent.node)),
        ],
      };
    return {
      tone: toneOf(timelineEvent),
      parts: [
        userText(timelineEvent.name),
        " (AP) is free",
        ...(reason === undefined ? [] : [" because ", ...describeEnd(reason, timelineEvent.wentAway)]),
      ],
    };
  }

  /**
   * @param {TimelineEvent} timelineEvent
   * @param {number} atMs
   * @returns {{ tone: Tone, parts: Part[] }}
   */
  #describeRegistration(timelineEvent, atMs) {
    const { event, name, node, pid } = timelineEvent;
    const key = nameKeyOf(timelineEvent);
    const before = this.#ended.get(key);
    this.#ended.delete(key);
    const isStrict = event === "granted";
    const what = isStrict ? `, ${describeLease(timelineEvent)}` : "";
    if (before === undefined || atMs - before.atMs > MOVE_MS)
      return {
        tone: "good",
        parts: [
          userText(name),
          isStrict ? " (CP) granted to " : " (AP) registered by ",
          userText(nodeName(node)),
          what,
        ],
      };
    if (before.pid === pid)
      return { tone: "good", parts: [userText(name), " is with ", userText(nodeName(node)), " again", what] };
    const ms = atMs - before.atMs;
    const after = ms < 50 ? "" : `, after ${(ms / 1_000).toFixed(1)} s`;
    const verb = isFailure(before.reason) ? "failed over" : "moved";
    /** @type {Part[]} */
    const from = before.node === node ? [] : [" from ", userText(nodeName(before.node))];
    const parts = [userText(name), ` ${verb}`, ...from, " to ", userText(nodeName(node)), what, after];
    // Do not highlight a move after a clash, because the verdict's entry has more detail.
    return { tone: before.reason?.kind === "nameClash" ? "calm" : "moved", parts };
  }

  /**
   * @param {TimelineEvent} timelineEvent
   * @param {number} atMs
   */
  #recordEnd(timelineEvent, atMs) {
    const { node, pid, reason } = timelineEvent;
    const key = nameKeyOf(timelineEvent);
    this.#ended.delete(key);
    this.#ended.set(key, { node, pid, atMs, reason });
    dropOldest(this.#ended);
  }
}

/**
 * Entries push out only those of their own room, so frequent ones never cost a rare one. Each choice of the page has its rooms.
 *
 * @param {Pick<Entry, "isInternal" | "kind" | "tone">} entry
 */
function roomOf({ isInternal, kind, tone }) {
  if (isInternal) return "internal";
  return tone === "moved" ? "moves" : kind;
}

/** @param {TimelineEvent} timelineEvent */
function nameKeyOf({ name, permit = 0, scope, table }) {
  return JSON.stringify([table, scope, permit, name]);
}

/** @param {Reason | undefined} reason */
function isFailure(reason) {
  return reason !== undefined && FAILURES.has(reason.kind) && reason.cause !== "left";
}

/** @param {Map<string, unknown>} ended */
function dropOldest(ended) {
  for (const oldest of ended.keys()) {
    if (ended.size <= MAX_ENDED) return;
    ended.delete(oldest);
  }
}

/** @param {TimelineEvent} timelineEvent */
function describeLease({ permit, token }) {
  return `${permit === undefined ? "" : `permit ${permit}, `}token ${token}`;
}

/**
 * @param {TimelineEvent} timelineEvent
 * @returns {{ tone: Tone, parts: Part[] }}
 */
function describeNodeEvent(timelineEvent) {
  const { event, name } = timelineEvent;
  if (event === "up") return { tone: "good", parts: ["Node ", userText(name), " is up"] };
  if (event === "suspect")
    return { tone: "warn", parts: ["Node ", userText(name), " does not answer, and may be down"] };
  const parts = ["Node ", userText(name), ` ${describeNodeDown(timelineEvent)}`];
  return { tone: hasEnded(timelineEvent) ? "calm" : "bad", parts };
}

/**
 * @param {TimelineEvent} timelineEvent
 * @returns {{ tone: Tone, parts: Part[] }}
 */
function describeGroupEvent(timelineEvent) {
  const { event, group, node, reason } = timelineEvent;
  const nodeLabel = userText(nodeName(node));
  if (event === "joined") return { tone: "good", parts: [nodeLabel, " joined group ", userText(group)] };
  if (event === "updated")
    return { tone: "calm", parts: ["A member of ", userText(group), " on ", nodeLabel, " has new metadata"] };
  /** @type {Part[]} */
  let why = [];
  if (reason?.kind === "nodeDown") why = [` because it ${describeNodeDown(timelineEvent)}`];
  else if (reason !== undefined && reason.kind !== "released") why = [" because ", ...describeEnd(reason)];
  return { tone: toneOf(timelineEvent), parts: [nodeLabel, " left group ", userText(group), ...why] };
}

/** @param {TimelineEvent} timelineEvent */
function toneOf(timelineEvent) {
  const { reason } = timelineEvent;
  if (reason?.kind === "nodeDown") return hasEnded(timelineEvent) ? "calm" : "bad";
  return reason?.kind === "error" || reason?.kind === "leaseLost" ? "bad" : "calm";
}

/**
 * @param {Tone} tone
 * @returns {keyof EventCounts}
 */
function counterFor(tone) {
  if (tone === "good" || tone === "moved") return "gained";
  return tone === "bad" ? "lost" : "other";
}

/** @type {Readonly<Record<string, readonly [singular: string, plural: string, verb: string]>>} */
const MERGED_LABELS = {
  "names registered": ["name", "names", "registered by"],
  "names updated": ["name", "names", "updated on"],
  "names unregistered": ["name", "names", "unregistered on"],
  "strict-names granted": ["strict name", "strict names", "granted to"],
  "strict-names ended": ["strict name", "strict names", "ended on"],
  "groups joined": ["membership", "memberships", "started on"],
  "groups updated": ["membership", "memberships", "updated on"],
  "groups left": ["membership", "memberships", "ended on"],
};

/**
 * @param {Entry} entry
 * @param {TimelineEvent} timelineEvent the last of the merged events
 * @returns {Part[]}
 */
function describeMerged(entry, timelineEvent) {
  const { event, node, reason, scope, table } = timelineEvent;
  const [singular, plural, verb] = MERGED_LABELS[`${table} ${event}`] ?? ["event", "events", "of"];
  const nodeLabel = userText(nodeName(node));
  const what = pluralize(entry.count, singular, plural);
  const distinct = [...new Set(entry.names)];
  const examples = [
    ": ",
    ...(distinct.length > 3
      ? [...distinct.slice(0, 3).flatMap((name) => [userText(name), ", "]), "…"]
      : formatList(distinct)),
  ];
  const scopeSuffix = scope === undefined || scope === "default" ? [] : [" (scope ", userText(scope), ")"];
  if (reason?.kind === "nodeDown") return [`${what} of `, nodeLabel, " removed", ...examples, ...scopeSuffix];
  return [
    `${what} ${reason?.kind === "evicted" ? "evicted from" : verb} `,
    nodeLabel,
    ...examples,
    ...scopeSuffix,
  ];
}
