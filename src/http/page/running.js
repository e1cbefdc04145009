import { arrange, element, made, setParts, setText } from "./dom.js";
import { nodeName } from "./safe-text.js";
import { counted, listed, said } from "./words.js";

/* Displays the cluster's objects and singletons. They are polled, because the service has to query other nodes for them. */

/**
 * @typedef {import("./words.js").Part} Part
 * @typedef {{ node: string, deployment: number, ready: boolean, shards: number, active: number | null,
 *   awaited: { shards: number, forMs: number }, failing: { key: string | string[], times: number, reason: string }[] }} HostRow
 * @typedef {{ type: string, strict: boolean, stored: boolean, free: number, hosts: HostRow[], missedBy: string[] }} TypeRow
 * @typedef {{ name: string, strict: boolean, running: string[], standingBy: string[],
 *   failures: { node: string, reason: string }[] }} SingletonRow
 */

const MOST = 100;

/**
 * @param {string | undefined} token
 * @returns {Promise<ReadonlyMap<string, number> | undefined>} object counts by node, or undefined on failure. Never rejects
 */
export async function showRunning(token) {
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
    drawRows("object", types, (/** @type {TypeRow} */ { type }) => type, wordsOfType);
    drawRows("singleton", singletons, (/** @type {SingletonRow} */ { name }) => name, wordsOfSingleton);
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
 * @param {string} what
 * @param {T[]} rows
 * @param {(row: T) => string} nameOf
 * @param {(row: T) => { words: Part[], faults: Part[] }} wordsOf
 */
function drawRows(what, rows, nameOf, wordsOf) {
  element(`${what}-card`).hidden = rows.length === 0;
  arrange(
    element(`${what}-rows`),
    rows.slice(0, MOST),
    nameOf,
    (row) => {
      const line = made("li");
      const name = made("b");
      setParts(name, [said(nameOf(row))]);
      line.append(name, made("span"), made("small"), made("small", "fault"));
      return line;
    },
    (/** @type {HTMLElement} */ line, row) => {
      const [, badge, where, fault] = line.children;
      const { faults, words } = wordsOf(row);
      if (badge !== undefined) {
        badge.className = `badge ${row.strict ? "cp" : "ap"}`;
        setText(badge, row.strict ? "CP" : "AP");
      }
      if (where !== undefined) setParts(where, words);
      if (fault !== undefined) setParts(fault, faults);
    },
  );
  const rest = rows.length - MOST;
  setText(element(`${what}-note`), rest > 0 ? `${counted(rest, "more", "more")}` : "");
}

/** @param {TypeRow} type */
function wordsOfType({ hosts, missedBy, stored }) {
  const words = hosts.flatMap(({ active, node, ready, shards }) => [
    said(nodeName(node)),
    active === null ? " does not answer" : ` ${counted(active, "object")}, ${counted(shards, "shard")}`,
    ready ? " · " : ", takes no more · ",
  ]);
  /** @type {Part[]} */
  const faults = hosts.flatMap(({ failing }) =>
    failing
      .slice(0, 1)
      .flatMap(({ key, reason, times }) => [
        said(typeof key === "string" ? key : JSON.stringify(key)),
        ` could not start (${counted(times, "time")}): `,
        said(reason),
        ". ",
      ]),
  );
  if (hosts.length === 0) faults.push("No node hosts it. Called by ", ...listed(missedBy.map(nodeName)), ".");
  return { words: hosts.length === 0 ? [] : [...words, stored ? "with a store" : "in memory"], faults };
}

/** @param {SingletonRow} singleton */
function wordsOfSingleton({ failures, running, standingBy }) {
  /** @type {Part[]} */
  const words = running.length === 0 ? ["runs nowhere"] : ["runs on ", ...listed(running.map(nodeName))];
  if (standingBy.length > 0) words.push(" · standing by: ", ...listed(standingBy.map(nodeName)));
  const faults = failures.flatMap(({ node, reason }) => [said(nodeName(node)), ": ", said(reason), ". "]);
  return { words, faults };
}
