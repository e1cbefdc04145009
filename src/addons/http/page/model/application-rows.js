import {
  formatLatency,
  formatList,
  formatPercentile,
  pluralize,
  roundForDisplay,
  userText,
} from "../text/format.js";
import { nodeName } from "../text/safe-text.js";

/* Puts the entries of `/v1/application` into words and figures. */

/**
 * @typedef {import("../text/format.js").Part} Part
 * @typedef {{ total: number, perSecond: number | null }} Counter
 * @typedef {{ nodeCount: number, firstNodes: string[] }} Places
 * @typedef {Places & { name: string, counted: number, active: number, calls: Counter, errors: Counter, lateErrors: Counter,
 *   meanMs: number | null, p99Ms: number | null }} Called
 * @typedef {Called & { instances: number, unready: number, concurrency: number }} Service
 * @typedef {Called & { internal: boolean, strict: boolean, stored: boolean, unready: number, missedBy: string[],
 *   failing: { key: string | string[], times: number, reason: string }[] }} ObjectType
 * @typedef {{ name: string, strict: boolean, running: string[], standingBy: string[],
 *   failures: { node: string, reason: string }[] }} Singleton
 * @typedef {{ name: string, strict: boolean, jobs: number, nodes: { node: string, running: number }[], failingCount: number,
 *   failing: { key: string, node: string, reason: string }[] }} Family
 * @typedef {{ name: string, holder: string | null, standingBy: string[], nextDueAtMs: number | null,
 *   lastRun: { dueAtMs: number, startedAtMs: number, status: "running" | "failed" | "done" } | null }} Schedule
 * @typedef {{ name: string, clients: number, messages: Counter }} Room
 * @typedef {Places & { kind: "channels" | "socket.io", clients: number, messages: Counter, errors: Counter, roomCount: number,
 *   partial: boolean, partialMessages: boolean, rooms: Room[] | null }} Clients
 * @typedef {Places & { target: "service" | "object", code: string, names: string[], errors: Counter }} Unanswered
 *
 * @typedef {{ value: string, caption: string, isFault?: boolean }} Figure
 * @typedef {{ key: string, name: string, summary: Part[], figures: Figure[], faults?: Part[], trend?: number | null,
 *   strict?: boolean, isRoom?: boolean }} Row
 */

const MAX_FAMILY_NODES = 12;
const KIND_NAMES = { channels: "Channels", "socket.io": "Socket.IO" };
/** @type {Readonly<Record<string, string>>} */
const UNANSWERED_CAUSES = {
  TIMEOUT: "too slow, or running nowhere",
  NODE_DOWN: "its node went down",
  LIMIT_EXCEEDED: "too busy, or over a limit",
};
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number} count */
export function formatCount(count) {
  return count < 1_000_000 ? count.toLocaleString("en") : COMPACT.format(count);
}

/** @param {number} perSecond */
export function formatRate(perSecond) {
  return `${perSecond < 1_000 ? roundForDisplay(perSecond) : COMPACT.format(perSecond)}/s`;
}

/**
 * Puts failing entries first and unused ones last. Sorting by the figures themselves would move rows at every poll.
 *
 * @template {Called & { failing?: unknown[], unready?: number }} T
 * @param {T[]} entries
 */
export function byAttention(entries) {
  const rankOf = (/** @type {T} */ { active, calls, errors, failing = [], nodeCount, unready = 0 }) => {
    if (errors.total > 0 || failing.length > 0 || unready > 0 || nodeCount === 0) return 0;
    return calls.total + active > 0 ? 1 : 2;
  };
  return [...entries].sort((a, b) => rankOf(a) - rankOf(b));
}

/**
 * Leaves out the failures that came after a timeout, which their callers have counted already.
 *
 * @param {Pick<Called, "errors" | "lateErrors">} called
 * @returns {Counter}
 */
export function answeredErrorsOf({ errors, lateErrors }) {
  return {
    total: errors.total - lateErrors.total,
    perSecond: errors.perSecond === null ? null : errors.perSecond - (lateErrors.perSecond ?? 0),
  };
}

/**
 * @param {Unanswered} unanswered
 * @returns {Row}
 */
export function describeUnanswered(unanswered) {
  const { code, errors, names, target } = unanswered;
  const lastCalled = names.length === 0 ? [] : [", most recently calling ", ...formatList(names)];
  return {
    key: `unanswered ${target} ${code}`,
    name: `${target === "service" ? "A service" : "An object"}: ${UNANSWERED_CAUSES[code] ?? "failed"}`,
    summary: [`${code} for callers `, ...describePlaces(unanswered), ...lastCalled],
    figures: [{ ...counterFigure(errors, "error"), isFault: true }],
    trend: errors.perSecond,
  };
}

/**
 * @param {Service} service
 * @param {number} maxBucketMs
 * @returns {Row}
 */
export function describeService(service, maxBucketMs) {
  const { active, calls, concurrency, instances, name, unready } = service;
  const running = active === 0 ? "" : ` · running ${formatCount(active)} of ${formatCount(concurrency)}`;
  return {
    key: `service ${name}`,
    name,
    summary: [`${pluralize(instances, "instance")} `, ...describePlaces(service), running],
    faults: unready > 0 ? [`${pluralize(unready, "instance")} not ready.`] : [],
    figures: callFigures(service, maxBucketMs),
    trend: calls.perSecond,
  };
}

/**
 * @param {ObjectType} type
 * @param {number} maxBucketMs
 * @returns {Row}
 */
export function describeType(type, maxBucketMs) {
  const { active, calls, counted, failing, missedBy, name, nodeCount, stored, strict, unready } = type;
  const faults = failing.flatMap(({ key, reason, times }) => [
    userText(typeof key === "string" ? key : JSON.stringify(key)),
    ` could not start (${pluralize(times, "time")}): `,
    ...asSentence(reason),
  ]);
  if (nodeCount === 0)
    faults.push("No node hosts it. Called by ", ...formatList(missedBy.map(nodeName)), ".");
  const summary = [
    counted === 0 ? "" : `${pluralize(active, "object")} `,
    ...describePlaces(type),
    stored ? " · with a store" : " · in memory",
    unready === 0 ? "" : ` · ${pluralize(unready, "host")} not accepting objects`,
  ];
  return {
    key: `object ${name}`,
    name,
    strict,
    summary: nodeCount === 0 ? [] : summary,
    faults,
    figures: callFigures(type, maxBucketMs),
    trend: calls.perSecond,
  };
}

/**
 * Returns a row for each kind of server, and then the rooms of all, the largest first.
 *
 * @param {Clients[]} entries
 * @returns {Row[]}
 */
export function describeClients(entries) {
  const servers = entries.map((entry) => {
    const { clients, errors, kind, messages, partial, roomCount, rooms } = entry;
    const isCut = partial || roomCount > (rooms?.length ?? 0);
    const note =
      rooms === null
        ? " · room names need an admin token"
        : ` · only the busiest rooms are ${partial ? "counted" : "listed"}`;
    return {
      key: kind,
      name: KIND_NAMES[kind],
      summary: [...describePlaces(entry), isCut ? note : ""],
      faults: errors.total === 0 ? [] : [`${pluralize(errors.total, "error")}. See the servers' logs.`],
      figures: [
        counterFigure(messages, "message"),
        figure(clients, "client"),
        figure(roomCount, "room", partial),
      ],
      trend: messages.perSecond,
    };
  });
  const rooms = entries
    .flatMap(({ rooms, ...entry }) => (rooms ?? []).map((room) => ({ ...entry, ...room })))
    .sort((a, b) => b.clients - a.clients)
    .map(({ clients, kind, messages, name, partial, partialMessages }) => ({
      key: `${kind} ${name}`,
      name,
      isRoom: true,
      summary: entries.length > 1 ? [KIND_NAMES[kind]] : [],
      figures: [counterFigure(messages, "message", partialMessages), figure(clients, "client", partial)],
      trend: messages.perSecond,
    }));
  return [...servers, ...rooms];
}

/**
 * @param {Singleton} singleton
 * @returns {Row}
 */
export function describeSingleton({ failures, name, running, standingBy, strict }) {
  /** @type {Part[]} */
  const summary =
    running.length === 0 ? ["runs nowhere"] : ["runs on ", ...formatList(running.map(nodeName))];
  if (standingBy.length > 0) summary.push(" · standing by: ", ...formatList(standingBy.map(nodeName)));
  const faults = failures.flatMap(({ node, reason }) => [
    userText(nodeName(node)),
    ": ",
    ...asSentence(reason),
  ]);
  return { key: `singleton ${name}`, name, strict, summary, faults, figures: [] };
}

/**
 * @param {Schedule} schedule
 * @returns {Row}
 */
export function describeSchedule({ holder, lastRun, name, nextDueAtMs, standingBy }) {
  /** @type {Part[]} */
  const summary = holder === null ? ["runs nowhere"] : ["runs on ", userText(nodeName(holder))];
  const isRunning = lastRun?.status === "running" && holder !== null;
  if (lastRun !== null)
    summary.push(` · ${isRunning ? "running since" : "last ran"} ${formatTime(lastRun.startedAtMs)}`);
  if (nextDueAtMs !== null) summary.push(` · next due ${formatTime(nextDueAtMs)}`);
  if (standingBy.length > 0) summary.push(" · standing by: ", ...formatList(standingBy.map(nodeName)));
  const faults = [];
  if (lastRun?.status === "failed") faults.push("The last run failed. The log of its node has the error.");
  if (lastRun?.status === "running" && !isRunning) faults.push("The last run was interrupted.");
  return { key: `schedule ${name}`, name, summary, faults, figures: [] };
}

/** @param {number} ms since 1970 */
function formatTime(ms) {
  return new Date(ms).toLocaleString("en", { dateStyle: "medium", timeStyle: "long", hourCycle: "h23" });
}

/**
 * @param {Family} family
 * @returns {Row}
 */
export function describeFamily({ failing, failingCount, jobs, name, nodes, strict }) {
  /** @type {Part[]} */
  const summary = [pluralize(jobs, "job")];
  for (const { node, running } of nodes.slice(0, MAX_FAMILY_NODES))
    summary.push(` · ${formatCount(running)} on `, userText(nodeName(node)));
  if (nodes.length > MAX_FAMILY_NODES)
    summary.push(` · ${pluralize(nodes.length - MAX_FAMILY_NODES, "more node")}`);
  const faults = failing.flatMap(({ key, reason }) => [userText(key), ": ", ...asSentence(reason)]);
  if (failingCount > 0)
    faults.unshift(
      `${formatCount(failingCount)} failing${failingCount > failing.length ? ", such as" : "."} `,
    );
  return { key: `family ${name}`, name, strict, summary, faults, figures: [] };
}

/** @param {string} reason */
function asSentence(reason) {
  return [userText(reason), /[.!?]$/.test(reason) ? " " : ". "];
}

/** Longer lists of node names would wrap. The list of nodes shows what each one runs. */
const MAX_PLACES_CHARS = 20;

/**
 * @param {Places} places
 * @returns {Part[]}
 */
function describePlaces({ firstNodes, nodeCount }) {
  const names = firstNodes.map(nodeName);
  const fits = nodeCount === 1 || (names.length === nodeCount && names.join("").length <= MAX_PLACES_CHARS);
  return ["on ", ...(fits ? formatList(names) : [pluralize(nodeCount, "node")])];
}

/**
 * @param {Called} called
 * @param {number} maxBucketMs
 * @returns {Figure[]}
 */
function callFigures({ calls, counted, errors, meanMs, p99Ms }, maxBucketMs) {
  if (counted === 0) return ["calls", "errors", "latency"].map((caption) => ({ value: "–", caption }));
  return [
    counterFigure(calls, "call"),
    { ...counterFigure(errors, "error"), isFault: errors.total > 0 },
    meanMs === null
      ? { value: "–", caption: "latency" }
      : { value: formatLatency(meanMs), caption: `mean · p99 ${formatPercentile(p99Ms, maxBucketMs)}` },
  ];
}

/**
 * @param {Counter} counter
 * @param {string} noun
 */
function counterFigure({ perSecond, total }, noun, isLowerBound = false) {
  const { caption, value } = figure(total, noun, isLowerBound);
  return { value, caption: perSecond ? `${caption} · ${formatRate(perSecond)}` : caption };
}

/**
 * @param {number} count
 * @param {string} noun
 */
function figure(count, noun, isLowerBound = false) {
  return {
    value: `${isLowerBound ? "≥ " : ""}${formatCount(count)}`,
    caption: count === 1 ? noun : `${noun}s`,
  };
}
