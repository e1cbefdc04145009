import {
  describeNodeDown,
  formatDuration,
  formatList,
  hasEnded,
  nonZero,
  pluralize,
  userText,
} from "../text/format.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {import("./model.js").LostRow} LostRow
 * @typedef {import("../text/format.js").Part} Part
 *
 * @typedef {object} HealthSummary
 * @property {"unknown" | "alone" | "good" | "healed" | "warn" | "bad"} tone
 * @property {string} headline
 * @property {Part[]} details includes durations, which change every second
 * @property {string} announcement a summary for screen readers, without durations, so that it changes only on events
 */

/** How long a down node stays visible if it does not come back: long enough for an on-call operator to see it. */
const LOST_MS = 600_000;
const LEFT_MS = 30_000;
/** A node that went away without a goodbye may have crashed, so it stays longer than one that left. */
const WENT_AWAY_MS = 120_000;
/** How long the page reports that lost nodes have come back. */
const HEALED_MS = 120_000;

/**
 * Returns the nodes that went down recently and are not back, including those that just left gracefully.
 *
 * @param {Model} model
 * @param {number} nowMs the current time by the node's clock
 * @returns {LostRow[]}
 */
export function missingNodes(model, nowMs) {
  return lostByName(model).filter(({ at, backAt, id, reason, wentAway }) => {
    if (backAt !== undefined || model.nodes.has(id)) return false;
    return nowMs - Date.parse(at) < (reason.cause === "left" ? LEFT_MS : wentAway ? WENT_AWAY_MS : LOST_MS);
  });
}

/** @param {Model} model */
function lostByName(model) {
  return model.shownLost.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Summarizes the cluster's health for the page's headline.
 *
 * @param {Model} model
 * @param {number} nowMs the current time by the node's clock
 * @returns {HealthSummary}
 */
export function summarizeHealth(model, nowMs) {
  const nodes = model.shownNodes;
  if (model.hello === undefined || nodes.length === 0)
    return { tone: "unknown", headline: "Waiting for the node", details: [], announcement: "" };
  const missing = missingNodes(model, nowMs);
  const lost = missing.filter((row) => !hasEnded(row));
  const suspects = nodes.filter(({ state }) => state === "suspect");
  if (lost.length > 0)
    return degradedSummary(lost, nodes.length - suspects.length, nodes.length + lost.length, nowMs);
  if (suspects.length > 0) {
    const headline = `${nodes.length - suspects.length} of ${pluralize(nodes.length, "node")} ${suspects.length + 1 === nodes.length ? "is" : "are"} reachable`;
    /** @type {Part[]} */
    const details = [
      ...formatList(suspects.map(({ name }) => name)),
      suspects.length === 1 ? " does not answer, and may be down." : " do not answer, and may be down.",
    ];
    return { tone: "warn", headline, details, announcement: headline };
  }
  const summary = healthySummary(model, nodes.length, nowMs);
  const gone = describeLosses(
    missing.filter(({ wentAway }) => wentAway),
    nowMs,
  );
  return { ...summary, details: [...gone, ...summary.details] };
}

/**
 * @param {LostRow[]} lost
 * @param {number} reachable
 * @param {number} total
 * @param {number} nowMs
 * @returns {HealthSummary}
 */
function degradedSummary(lost, reachable, total, nowMs) {
  const headline = `${reachable} of ${total} nodes ${reachable === 1 ? "is" : "are"} reachable`;
  const held = nonZero({ name: sum(lost, "names"), membership: sum(lost, "members") });
  const purged = held.length === 0 ? "" : `${held.join(" and ")} removed.`;
  const details = [...describeLosses(lost, nowMs), purged];
  return { tone: "bad", headline, details, announcement: `${headline}. ${purged}` };
}

/**
 * @param {LostRow[]} lost
 * @param {number} nowMs
 */
function describeLosses(lost, nowMs) {
  /** @type {Map<string, LostRow[]>} */
  const byCause = new Map();
  for (const row of lost) {
    const cause = describeNodeDown(row);
    byCause.set(cause, [...(byCause.get(cause) ?? []), row]);
  }
  /** @type {Part[]} */
  const details = [];
  for (const [cause, rows] of byCause) {
    const sinceMs = nowMs - Math.min(...rows.map(({ at }) => Date.parse(at)));
    details.push(...formatList(rows.map(({ name }) => name)), ` ${cause} ${formatDuration(sinceMs)} ago. `);
  }
  return details;
}

/**
 * @param {Model} model
 * @param {number} total
 * @param {number} nowMs
 * @returns {HealthSummary}
 */
function healthySummary(model, total, nowMs) {
  const recovered = lostByName(model).filter(
    // A program that ended and was started again has a new id, and was not cut off.
    (row) =>
      row.backAt !== undefined &&
      nowMs - Date.parse(row.backAt) < HEALED_MS &&
      (!hasEnded(row) || (row.wentAway && model.nodes.has(row.id))),
  );
  if (recovered.length > 0 && total > 1) {
    const headline =
      total === 2 ? "Both nodes are reachable again" : `All ${total} nodes are reachable again`;
    const awayMs = Math.max(...recovered.map(({ at, backAt = at }) => Date.parse(backAt) - Date.parse(at)));
    const since = Math.min(...recovered.map(({ at }) => Date.parse(at)));
    const clashes = model.timeline.clashes.filter(({ atMs }) => atMs >= since).length;
    const verdicts =
      clashes === 0
        ? "No name was held twice."
        : `${pluralize(clashes, "name clash", "name clashes")} settled.`;
    const names = [...new Set(recovered.map(({ name }) => name))];
    const details = [
      ...formatList(names),
      ` ${names.length === 1 ? "was" : "were"} away for ${formatDuration(awayMs)}. ${verdicts}`,
    ];
    return { tone: "healed", headline, details, announcement: `${headline}. ${verdicts}` };
  }
  if (total === 1)
    return {
      tone: "alone",
      headline: "This node is alone",
      details: [
        "Start another node in cluster ",
        userText(model.hello?.cluster),
        ". Nodes on several machines need the same NATS_URL.",
      ],
      announcement: "This node is alone",
    };
  const headline = total === 2 ? "Both nodes are reachable" : `All ${total} nodes are reachable`;
  return { tone: "good", headline, details: [], announcement: headline };
}

/**
 * @param {LostRow[]} rows
 * @param {"names" | "members"} field
 */
function sum(rows, field) {
  return rows.reduce((total, row) => total + row[field], 0);
}
