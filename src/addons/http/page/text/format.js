import { escapeInvisible, nodeName, truncate } from "./safe-text.js";

/*
 * Formats events as sentences. Each part of a sentence is either plain text or a user-supplied name, which is rendered
 * separately.
 */

/**
 * @typedef {import("../model/model.js").Reason} Reason
 * @typedef {string | { userText: string }} Part
 * @typedef {"good" | "bad" | "warn" | "calm" | "clash" | "moved"} Tone
 */

const NAME_CHARS = 60;

/**
 * @param {unknown} text untrusted
 * @returns {Part}
 */
export function userText(text) {
  return { userText: truncate(escapeInvisible(String(text)), NAME_CHARS) };
}

/** @param {readonly Part[]} parts */
export function toPlainText(parts) {
  return parts.map((part) => (typeof part === "string" ? part : part.userText)).join("");
}

/**
 * @param {number} count
 * @param {string} singular
 * @param {string} [plural]
 */
export function pluralize(count, singular, plural = `${singular}s`) {
  return `${count.toLocaleString("en")} ${count === 1 ? singular : plural}`;
}

/** @param {number} ms */
export function formatDuration(ms) {
  if (ms < 950) return `${(Math.max(0, ms) / 1_000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h`;
}

/**
 * Formats a latency with two or three significant digits.
 *
 * @param {number} ms
 */
export function formatLatency(ms) {
  if (ms >= 999.5) return `${roundForDisplay(ms / 1_000)} s`;
  return ms > 0 && ms < 0.01 ? "< 0.01 ms" : `${roundForDisplay(ms)} ms`;
}

/**
 * Formats a value as indented JSON, with invisible characters escaped.
 *
 * @param {unknown} value untrusted
 * @param {number} maxLength
 */
export function formatJson(value, maxLength) {
  const lines = truncate(JSON.stringify(value ?? null, null, 2), maxLength).split("\n");
  return lines.map(escapeInvisible).join("\n");
}

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

/** @param {number} bytes */
export function formatBytes(bytes) {
  const power = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${roundForDisplay(power === 0 ? Math.round(bytes) : bytes / 1_024 ** power)} ${BYTE_UNITS[power]}`;
}

/** @param {number} value */
export function roundForDisplay(value) {
  return value.toLocaleString("en", { maximumFractionDigits: value >= 10 ? 0 : value >= 1 ? 1 : 2 });
}

/**
 * Formats names as a list in a sentence, such as "a, b and 3 more".
 *
 * @param {readonly string[]} names untrusted
 * @param {number} [limit]
 * @param {number} [total] how many there are, if `names` has only the first
 * @returns {Part[]}
 */
export function formatList(names, limit = 4, total = names.length) {
  const shown = total > limit ? names.slice(0, limit - 1) : names;
  const rest = total - shown.length;
  /** @type {Part[]} */
  const items = shown.map(userText);
  if (rest > 0) items.push(`${rest.toLocaleString("en")} more`);
  return items.flatMap((item, index) => {
    if (index === 0) return [item];
    return [index === items.length - 1 ? " and " : ", ", item];
  });
}

/** @type {Readonly<Record<string, string>>} */
const DOWN_CAUSES = {
  left: "left the cluster",
  disconnected: "disconnected",
  silent: "stopped answering",
  replaced: "restarted",
};

/**
 * Describes why a node went down. The words fit one node and several.
 *
 * @param {{ reason?: Reason, wentAway?: boolean }} down
 */
export function describeNodeDown({ reason, wentAway }) {
  return wentAway ? "went away" : (DOWN_CAUSES[reason?.cause ?? ""] ?? "went down");
}

/**
 * True if a node that went down has ended. Otherwise it may hang, or run on the other side of a split.
 *
 * @param {{ reason?: Reason, wentAway?: boolean }} down
 */
export function hasEnded({ reason, wentAway }) {
  return wentAway === true || reason?.cause === "left" || reason?.cause === "replaced";
}

/**
 * Returns texts such as "2 names", and leaves out what is zero.
 *
 * @param {Readonly<Record<string, number>>} counts by noun
 */
export function nonZero(counts) {
  return Object.entries(counts).flatMap(([noun, count]) => (count === 0 ? [] : pluralize(count, noun)));
}

/** @type {Readonly<Record<string, string>>} */
const END_REASONS = {
  normal: "its process ended",
  killed: "its process was killed",
  error: "its process failed",
  shutdown: "its node shut down",
  nameClash: "it lost a name clash",
  leaseLost: "its lease was lost",
  noSuchProcess: "its process had ended",
  released: "it was released",
  evicted: "it was evicted",
};

/**
 * Describes why a registration or membership ended.
 *
 * @param {Reason} reason
 * @param {boolean} [wentAway]
 * @returns {Part[]}
 */
export function describeEnd(reason, wentAway = false) {
  if (reason.kind === "nodeDown")
    return [userText(nodeName(reason.node ?? "")), ` ${describeNodeDown({ reason, wentAway })}`];
  if (reason.kind === "takenOver") return ["it was taken over by ", userText(nodeName(reason.by ?? ""))];
  return [END_REASONS[reason.kind] ?? "it ended"];
}

/**
 * @typedef {{ keep: string, losers?: "exit" | "notify", notify?: boolean }} Verdict
 * @typedef {{ name: string, contenders: readonly { pid: string, node: string }[], verdict: Verdict }} Clash
 */

const LOSER_OUTCOMES = {
  exit: [" loses it, and its process ends", " lose it, and their processes end"],
  notify: [" loses it, and its process keeps running", " lose it, and their processes keep running"],
  lost: [" loses it", " lose it"],
};

/**
 * Describes a clash's verdict: which node keeps the name, and what happens to the losers.
 *
 * @param {Clash} clash
 * @returns {Part[]}
 */
export function describeVerdict({ contenders, verdict }) {
  const losers = contenders.filter(({ pid }) => pid !== verdict.keep).map(({ node }) => nodeName(node));
  if (verdict.keep === "none") return ["no process keeps it. It was held by ", ...formatList(losers)];
  const outcome = LOSER_OUTCOMES[verdict.losers ?? "lost"][losers.length > 1 ? 1 : 0] ?? "";
  return [userText(nodeName(verdict.keep)), " keeps it, ", ...formatList(losers), outcome];
}

/**
 * Formats the 99th percentile, which is known only as a bucket.
 *
 * @param {number | null} p99Ms null if it is above the highest bucket
 * @param {number} maxBucketMs
 */
export function formatPercentile(p99Ms, maxBucketMs) {
  return p99Ms === null ? `> ${formatLatency(maxBucketMs)}` : `≤ ${formatLatency(p99Ms)}`;
}
