import { getJson } from "./api.js";
import { createElement, reconcile, setParts, setText } from "./dom.js";
import { formatLatency, formatList, pluralize, userText } from "./format.js";
import { refreshWhileOpen } from "./open-rows.js";
import { escapeInvisible, nodeName, truncate } from "./safe-text.js";

/**
 * @typedef {import("./format.js").Part} Part
 * @typedef {{ meanMs: number | null, p99Ms: number | null }} Latency
 * @typedef {Latency & { method: string, calls: number, errors: number, failures: Record<string, number> }} Method
 * @typedef {{ methods: Method[], queueWait: Latency, saveLatency: Latency, refusals: Record<string, number>, maxBucketMs: number,
 *   counted: string[], unavailable: string[], silent: string[] }} TypeCalls
 */

const REFRESH_MS = 2_000;
const COLUMNS = ["Method", "Calls", "Errors", "Mean", "99 %"];

/**
 * Shows the calls, errors and latency of each method of an object type, for as long as `body` is in the page.
 *
 * @param {HTMLElement} body
 * @param {string} type
 */
export function showCalls(body, type) {
  const table = createElement("table", "methods");
  const head = table.createTHead().insertRow();
  for (const column of COLUMNS) head.appendChild(createElement("th", "", column)).scope = "col";
  const rows = table.createTBody();
  table.hidden = true;
  const missing = createElement("p", "quiet warning");
  const note = createElement("p", "quiet", "Asking the hosts…");
  body.append(table, missing, note);
  void refreshWhileOpen(body, REFRESH_MS, async () => {
    try {
      /** @type {TypeCalls} */
      const calls = await getJson(`v1/objects/${encodeURIComponent(type)}/calls`);
      table.hidden = calls.methods.length === 0;
      drawMethods(rows, calls);
      setParts(missing, describeMissing(calls));
      setParts(note, describeTotals(calls));
    } catch (error) {
      table.hidden = true;
      setText(note, "");
      setText(missing, escapeInvisible(/** @type {Error} */ (error).message));
    }
  });
}

/**
 * @param {HTMLElement} rows
 * @param {TypeCalls} calls
 */
function drawMethods(rows, { maxBucketMs, methods }) {
  const slowestMs = methods[0]?.meanMs || 1;
  reconcile(
    rows,
    methods,
    ({ method }) => method,
    ({ method }) => {
      const name = createElement("th");
      name.scope = "row";
      const bar = createElement("span", "bar");
      bar.setAttribute("aria-hidden", "true");
      bar.append(createElement("span"));
      name.append(
        createElement("bdi", "", truncate(escapeInvisible(method), 60)),
        bar,
        createElement("small", "fault"),
      );
      const row = createElement("tr");
      row.append(name, ...COLUMNS.slice(1).map(() => createElement("td")));
      return row;
    },
    (row, { calls, errors, failures, meanMs, p99Ms }) => {
      const [name, callsCell, errorsCell, meanCell, p99Cell] = row.children;
      const [, bar, codes] = name.children;
      bar.firstElementChild.style.transform = `scaleX(${(meanMs ?? 0) / slowestMs})`;
      setParts(codes, describeCounts(failures));
      setText(callsCell, calls.toLocaleString("en"));
      setText(errorsCell, errors.toLocaleString("en"));
      errorsCell.classList.toggle("fault", errors > 0);
      setText(meanCell, meanMs === null ? "–" : formatLatency(meanMs));
      const p99 = p99Ms === null ? `> ${formatLatency(maxBucketMs)}` : `≤ ${formatLatency(p99Ms)}`;
      setText(p99Cell, meanMs === null ? "–" : p99);
    },
  );
}

/**
 * @param {Record<string, number>} counts
 * @returns {Part[]} the highest count first
 */
function describeCounts(counts) {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .sort(([, a], [, b]) => b - a)
    .flatMap(([name, count], index) => [
      index === 0 ? "" : ", ",
      userText(name),
      ` ${count.toLocaleString("en")}`,
    ]);
}

/**
 * @param {TypeCalls} calls
 * @returns {Part[]}
 */
function describeMissing({ silent, unavailable }) {
  /** @type {(nodes: string[], why: string) => Part[]} */
  const describe = (nodes, why) =>
    nodes.length === 0 ? [] : ["Calls on ", ...formatList(nodes.map(nodeName)), `: not available (${why}). `];
  return [...describe(unavailable, "earlier version of Rollcall"), ...describe(silent, "no answer")];
}

/**
 * @param {TypeCalls} calls
 * @returns {Part[]}
 */
function describeTotals({ counted, methods, queueWait, refusals, saveLatency }) {
  if (counted.length === 0) return [];
  const refused = describeCounts(refusals);
  const save = saveLatency.meanMs === null ? "" : ` and the save (mean ${formatLatency(saveLatency.meanMs)})`;
  const since = counted.length === 1 ? "its start" : "their start";
  return [
    methods.length === 0
      ? "No calls yet. "
      : `Slowest first. Counted on ${pluralize(counted.length, "host")} since ${since}. `,
    queueWait.meanMs === null
      ? ""
      : `Latency includes the queue (mean ${formatLatency(queueWait.meanMs)})${save}. `,
    ...(refused.length === 0 ? [] : ["Refused: ", ...refused, "."]),
  ];
}
