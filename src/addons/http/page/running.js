import { getJson } from "./api.js";
import { containsText } from "./directory.js";
import { createElement, element, reconcile, setBadge, setParts, setText } from "./dom.js";
import { formatList, pluralize, userText } from "./format.js";
import { showServiceCalls, showTypeCalls } from "./method-calls.js";
import { OpenRows, partsOfRow } from "./open-rows.js";
import { nodeName } from "./safe-text.js";
import { showStates } from "./type-states.js";

/* Displays the cluster's services, objects and singletons. They are polled, because the server has to query other nodes for them. */

/**
 * @typedef {import("./format.js").Part} Part
 * @typedef {{ node: string, deployment: number, ready: boolean, shards: number, active: number | null,
 *   awaited: { shards: number, forMs: number }, failing: { key: string | string[], times: number, reason: string }[] }} HostRow
 * @typedef {{ type: string, strict: boolean, stored: boolean, free: number, hosts: HostRow[], missedBy: string[] }} TypeRow
 * @typedef {{ name: string, strict: boolean, running: string[], standingBy: string[],
 *   failures: { node: string, reason: string }[] }} SingletonRow
 * @typedef {{ service: string, instances: { node: string, concurrency: number }[], running: number, silent: string[] }} ServiceRow
 * @typedef {"service" | "object" | "singleton"} Kind
 * @typedef {{ services: ServiceRow[], types: TypeRow[], singletons: SingletonRow[] }} Running
 */

const MAX_ROWS = 100;

const openServices = new OpenRows();
const openTypes = new OpenRows();

/** @returns {Promise<Running | undefined>} undefined on failure. Never rejects */
export async function fetchRunning() {
  try {
    const lists = await Promise.all(["v1/services", "v1/objects", "v1/singletons"].map(getJson));
    const [services, types, singletons] = lists.map(({ items }) => items);
    return { services, types, singletons };
  } catch {
    // The page already shows elsewhere that the server is unreachable or needs a token.
    return undefined;
  }
}

/**
 * @param {Running} running
 * @param {string} text the search
 */
export function drawRunning({ services, singletons, types }, text) {
  const needle = text.toLowerCase();
  drawRows("service", services, needle, ({ service }) => service, describeService);
  drawRows("object", types, needle, ({ type }) => type, describeType);
  drawRows("singleton", singletons, needle, ({ name }) => name, describeSingleton);
}

/**
 * Returns how many objects run on each node.
 *
 * @param {TypeRow[]} types
 */
export function countObjects(types) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { hosts } of types)
    for (const { active, node } of hosts) counts.set(node, (counts.get(node) ?? 0) + (active ?? 0));
  return counts;
}

/**
 * @template T
 * @param {Kind} kind
 * @param {T[]} rows
 * @param {string} needle in lower case
 * @param {(row: T) => string} nameOf
 * @param {(row: T) => { strict?: boolean, summary: Part[], errors: Part[] }} describe
 */
function drawRows(kind, rows, needle, nameOf, describe) {
  const matches = rows.filter((row) => containsText(nameOf(row), needle));
  element(`${kind}-card`).hidden = matches.length === 0;
  reconcile(
    element(`${kind}-rows`),
    matches.slice(0, MAX_ROWS),
    nameOf,
    (row) => createRow(kind, nameOf(row)),
    (/** @type {HTMLElement} */ item, row) => {
      const [, badge, where, fault] = kind === "singleton" ? item.children : partsOfRow(item).heading;
      const { errors, strict, summary } = describe(row);
      if (badge instanceof HTMLElement && strict !== undefined) setBadge(badge, strict ? "CP" : "AP");
      if (where !== undefined) setParts(where, summary);
      if (fault !== undefined) setParts(fault, errors);
    },
  );
  const rest = matches.length - MAX_ROWS;
  setText(
    element(`${kind}-note`),
    rest > 0 ? `${pluralize(rest, "more", "more")}. Search to find them.` : "",
  );
}

/**
 * @param {Kind} kind
 * @param {string} name
 */
function createRow(kind, name) {
  const label = createElement("b");
  setParts(label, [userText(name)]);
  const heading = [label, createElement("span"), createElement("small"), createElement("small", "fault")];
  if (kind === "service") return openServices.create(name, heading, (body) => showServiceCalls(body, name));
  if (kind === "object")
    return openTypes.create(name, heading, (body) => {
      showTypeCalls(body, name);
      showStates(body, name);
    });
  const item = createElement("li");
  item.append(...heading);
  return item;
}

/** @param {ServiceRow} service */
function describeService({ instances, running, silent }) {
  const nodes = [...new Set(instances.map(({ node }) => nodeName(node)))];
  const concurrency = instances.reduce((sum, instance) => sum + instance.concurrency, 0);
  const summary = [
    `${pluralize(instances.length, "instance")} on `,
    ...formatList(nodes),
    ` · running ${running.toLocaleString("en")} of at most ${concurrency.toLocaleString("en")}`,
  ];
  return {
    summary,
    errors: silent.length === 0 ? [] : ["No answer from ", ...formatList(silent.map(nodeName)), "."],
  };
}

/** @param {TypeRow} type */
function describeType({ hosts, missedBy, stored, strict }) {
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
  return {
    strict,
    summary: hosts.length === 0 ? [] : [...summary, stored ? "with a store" : "in memory"],
    errors,
  };
}

/** @param {SingletonRow} singleton */
function describeSingleton({ failures, running, standingBy, strict }) {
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
  return { strict, summary, errors };
}
