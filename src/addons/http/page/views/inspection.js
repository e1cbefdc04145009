import { requestJson } from "../network/api.js";
import {
  formatBytes,
  formatDuration,
  formatLatency,
  formatList,
  pluralize,
  userText,
} from "../text/format.js";
import { escapeInvisible, nodeName } from "../text/safe-text.js";
import { drawCoverage } from "./application.js";
import { createElement, element, reconcile, setParts, setText } from "./dom.js";
import { refreshWhileOpen } from "./open-rows.js";

/**
 * @typedef {Record<"ms" | "agoMs" | "queued" | "bytes" | "readers" | "runs" | "count", number> & { node: string, names?: string[], groups?: string[],
 *   key?: string | string[] } & Partial<Record<"kind" | "label" | "callback" | "topic" | "group" | "scope" | "pubsub"
 *   | "error" | "code" | "watched", string>>} Row
 * @typedef {readonly [list: string, title: string, figureOf: (row: Row) => string]} Section
 */

const PAUSE_MS = 2_000;
/** @type {readonly Section[]} */
const SECTIONS = [
  [
    "failures",
    "Most failures",
    (row) => `${row.count.toLocaleString("en")} · ${formatDuration(row.agoMs)} ago`,
  ],
  ["running", "Longest running callbacks", ({ ms }) => formatDuration(ms)],
  [
    "mailboxes",
    "Fullest mailboxes",
    (row) => `${row.queued.toLocaleString("en")} queued · ${formatBytes(row.bytes)}`,
  ],
  [
    "stalls",
    "Blocked the event loop",
    (row) => `${formatLatency(row.ms)} · ${formatDuration(row.agoMs)} ago`,
  ],
  ["streams", "Fullest streams", (row) => `${formatBytes(row.bytes)} · ${pluralize(row.readers, "reader")}`],
  ["broadcasts", "Most broadcasts in one second", ({ count }) => count.toLocaleString("en")],
  ["counts", "Most numerous", ({ count }) => count.toLocaleString("en")],
  ["busiest", "Busiest in one second", ({ ms, runs }) => `${formatLatency(ms)} · ${pluralize(runs, "run")}`],
];

let controller = new AbortController();

/** Drops the result and any pending request. If the panel is open, inspects until the next call. */
export function restartInspection() {
  controller.abort();
  controller = new AbortController();
  const { signal } = controller;
  const lists = createElement("div", "facts");
  element("inspect-lists").replaceChildren(lists);
  /** @type {(note: string, result?: Record<string, Row[]>, nodes?: { id: string, status: string }[]) => void} */
  const show = (note, result = {}, nodes = []) => {
    if (signal.aborted) return;
    setText(element("inspect-note"), note);
    const reasons = nodes.map(({ id, status }) => ({ node: id, reason: status }));
    drawCoverage("inspect-coverage", "No result from ", reasons);
    drawLists(lists, result);
  };
  show("Asking the nodes…");
  if (!element("inspect").hasAttribute("open")) return;
  void refreshWhileOpen(lists, PAUSE_MS, async () => {
    try {
      const { nodes, ...result } = await requestJson("v1/inspect?limit=5&windowMs=1000", { signal });
      show(Object.values(result).flat().length === 0 ? "Nothing to report." : "", result, nodes);
    } catch (error) {
      const { message, status } = /** @type {import("../network/api.js").ApiError} */ (error);
      show(status === 401 || status === 403 ? "Inspecting needs an admin token." : escapeInvisible(message));
    }
  });
}

/** @type {(parent: Element, result: Record<string, Row[]>) => void} */
function drawLists(parent, result) {
  const sections = SECTIONS.filter(([list]) => result[list]?.length);
  reconcile(
    parent,
    sections,
    ([list]) => list,
    ([list, title]) =>
      createElement("div", `inspect-${list}`, createElement("h3", "", title), createElement("ul")),
    (section, [list, , figureOf]) =>
      reconcile(
        section.lastChild,
        [...(result[list] ?? []).entries()],
        ([rank]) => String(rank),
        createRow,
        ({ children: [label, figure, details] }, [, row]) => {
          setParts(label, [row.label === "" ? "no handler" : userText(row.label ?? row.topic ?? row.group)]);
          setText(figure, figureOf(row));
          setParts(details, describe(row, list === "counts" && row.count > 1));
        },
      ),
  );
}

function createRow() {
  const figure = createElement("span", "figure");
  return createElement("li", "", createElement("span"), figure, createElement("small"));
}

/** @type {(row: Row, isExample: boolean) => import("../text/format.js").Part[]} */
function describe(
  { callback, code, error, groups, key, kind, names, node, pubsub, scope, topic, watched },
  isExample,
) {
  const named = (/** @type {string | undefined} */ name) => (name === "default" ? undefined : name);
  const facts = {
    name: names,
    group: groups,
    key: Array.isArray(key) ? JSON.stringify(key) : key,
    topic: kind && topic,
    in: callback,
    threw: error,
    code,
    of: watched,
    scope: named(scope),
    "pub-sub": named(pubsub),
  };
  const details = Object.entries(facts).flatMap(([field, values = []]) =>
    values.length === 0 ? [] : [` · ${isExample ? "e.g. " : ""}${field} `, ...formatList([values].flat(), 5)],
  );
  return [
    `${watched !== undefined ? "watch" : (kind ?? (topic === undefined ? "group" : "topic"))} ${kind ? "on" : "from"} `,
    userText(nodeName(node)),
    ...details,
  ];
}
