import { createElement, element, reconcile, setParts, setText } from "./dom.js";
import { formatList, pluralize, userText } from "./format.js";
import { nodeName } from "./safe-text.js";

/* Displays the cluster's objects and singletons. They are polled, because the service has to query other nodes for them. */

/**
 * @typedef {import("./format.js").Part} Part
 * @typedef {{ node: string, deployment: number, ready: boolean, shards: number, active: number | null,
 *   awaited: { shards: number, forMs: number }, failing: { key: string | string[], times: number, reason: string }[] }} HostRow
 * @typedef {{ type: string, strict: boolean, stored: boolean, free: number, hosts: HostRow[], missedBy: string[] }} TypeRow
 * @typedef {{ name: string, strict: boolean, running: string[], standingBy: string[],
 *   failures: { node: string, reason: string }[] }} SingletonRow
 */

const MAX_ROWS = 100;

/**
 * @param {string | undefined} token
 * @returns {Promise<ReadonlyMap<string, number> | undefined>} object counts by node, or undefined on failure. Never rejects
 */
export async function refreshRunning(token) {
  /** @type {RequestInit} */
  const options = {
    cache: "no-store",
    headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
  };
  try {
    const [types, singletons] = await Promise.all(
      ["v1/objects", "v1/singletons"].map(async (url) => {
        const response = await fetch(url, options);
        if (!response.ok) throw new Error(response.statusText);
        return (await response.json()).items;
      }),
    );
    drawRows("object", types, (/** @type {TypeRow} */ { type }) => type, describeType);
    drawRows("singleton", singletons, (/** @type {SingletonRow} */ { name }) => name, describeSingleton);
    return countObjects(types);
  } catch {
    // The page already shows elsewhere that the service is unreachable or needs a token.
    return undefined;
  }
}

/** @param {TypeRow[]} types */
function countObjects(types) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { hosts } of types)
    for (const { active, node } of hosts) counts.set(node, (counts.get(node) ?? 0) + (active ?? 0));
  return counts;
}

/**
 * @template {{ strict: boolean }} T
 * @param {string} kind
 * @param {T[]} rows
 * @param {(row: T) => string} nameOf
 * @param {(row: T) => { summary: Part[], errors: Part[] }} describe
 */
function drawRows(kind, rows, nameOf, describe) {
  element(`${kind}-card`).hidden = rows.length === 0;
  reconcile(
    element(`${kind}-rows`),
    rows.slice(0, MAX_ROWS),
    nameOf,
    (row) => {
      const item = createElement("li");
      const name = createElement("b");
      setParts(name, [userText(nameOf(row))]);
      item.append(name, createElement("span"), createElement("small"), createElement("small", "fault"));
      return item;
    },
    (/** @type {HTMLElement} */ item, row) => {
      const [, badge, where, fault] = item.children;
      const { errors, summary } = describe(row);
      if (badge !== undefined) {
        badge.className = `badge ${row.strict ? "cp" : "ap"}`;
        setText(badge, row.strict ? "CP" : "AP");
      }
      if (where !== undefined) setParts(where, summary);
      if (fault !== undefined) setParts(fault, errors);
    },
  );
  const rest = rows.length - MAX_ROWS;
  setText(element(`${kind}-note`), rest > 0 ? `${pluralize(rest, "more", "more")}` : "");
}

/** @param {TypeRow} type */
function describeType({ hosts, missedBy, stored }) {
  const summary = hosts.flatMap(({ active, node, ready, shards }) => [
    userText(nodeName(node)),
    active === null ? " does not answer" : ` ${pluralize(active, "object")}, ${pluralize(shards, "shard")}`,
    ready ? " · " : ", not accepting objects · ",
  ]);
  /** @type {Part[]} */
  const errors = hosts.flatMap(({ failing }) =>
    failing
      .slice(0, 1)
      .flatMap(({ key, reason, times }) => [
        userText(typeof key === "string" ? key : JSON.stringify(key)),
        ` could not start (${pluralize(times, "time")}): `,
        userText(reason),
        ". ",
      ]),
  );
  if (hosts.length === 0)
    errors.push("No node hosts it. Called by ", ...formatList(missedBy.map(nodeName)), ".");
  return { summary: hosts.length === 0 ? [] : [...summary, stored ? "with a store" : "in memory"], errors };
}

/** @param {SingletonRow} singleton */
function describeSingleton({ failures, running, standingBy }) {
  /** @type {Part[]} */
  const summary =
    running.length === 0 ? ["runs nowhere"] : ["runs on ", ...formatList(running.map(nodeName))];
  if (standingBy.length > 0) summary.push(" · standing by: ", ...formatList(standingBy.map(nodeName)));
  const errors = failures.flatMap(({ node, reason }) => [
    userText(nodeName(node)),
    ": ",
    userText(reason),
    ". ",
  ]);
  return { summary, errors };
}
