import { describeVerdict, pluralize, toPlainText, userText } from "../text/format.js";
import { createDecoration, createElement, element, reconcile, setParts, setText } from "./dom.js";

/**
 * @typedef {import("../model/model.js").Model} Model
 * @typedef {import("../model/timeline.js").Entry} Entry
 * @typedef {import("../model/timeline.js").EventCounts} EventCounts
 */

const MAX_VISIBLE_ENTRIES = 120;

/** @type {Readonly<Record<import("../text/format.js").Tone, string>>} */
const TONE_ICONS = { good: "+", bad: "✕", warn: "?", calm: "·", clash: "≠", moved: "→" };

/**
 * @param {Model} model
 * @param {{ text: string, kind: string }} filter
 */
export function drawTimeline(model, { kind, text }) {
  const entries = model.timeline.entries.filter(({ isInternal }) => model.showsInternal || !isInternal);
  const needle = text.toLowerCase();
  // Unlike in the other lists, an exact match does not come first: the timeline is always in the order of time.
  const matches = entries.filter((entry) => isOfKind(entry, kind) && mentions(entry, needle));
  const shown = matches.slice(0, MAX_VISIBLE_ENTRIES);
  reconcile(
    element("timeline"),
    shown,
    ({ key }) => String(key),
    (entry) => {
      const time = createElement("time", "", formatTime(entry.atMs));
      time.dateTime = new Date(entry.atMs).toISOString();
      const sign = createDecoration("sign", TONE_ICONS[entry.tone]);
      return createElement("li", entry.tone, sign, createElement("p"), time);
    },
    (item, { parts }) => setParts(item.children[1], parts),
  );
  const { isCut, missed } = model.timeline;
  const notes = [];
  if (entries.length === 0) notes.push("No recent change of nodes, names or groups.");
  else if (matches.length === 0) notes.push("No matching events.");
  else if (matches.length > shown.length)
    notes.push(
      `Showing the latest ${shown.length} of ${pluralize(matches.length, "entry", "entries")}. Search to find others.`,
    );
  if (isCut) notes.push("Only the latest events of each kind are kept.");
  if (missed > 0) notes.push(`${pluralize(missed, "event")} skipped, because too many came at once.`);
  setText(element("timeline-note"), notes.join(" "));
}

/**
 * Updates of metadata are listed only on request, because a program may make them all the time.
 *
 * @param {Entry} entry
 * @param {string} kind the choice of the user
 */
function isOfKind(entry, kind) {
  if (kind === "") return entry.kind !== "updates";
  return kind === "moves" ? entry.tone === "moved" : entry.kind === kind;
}

/**
 * @param {Entry} entry
 * @param {string} needle in lower case
 */
function mentions({ names, parts }, needle) {
  return needle === "" || [toPlainText(parts), ...names].some((text) => text.toLowerCase().includes(needle));
}

/** @param {number} atMs */
function formatTime(atMs) {
  return new Date(atMs).toLocaleTimeString("en-GB");
}

/** @param {Model} model */
export function drawClashes(model) {
  const { clashes } = model.timeline;
  element("clashes").hidden = clashes.length === 0;
  reconcile(
    element("clash-rows"),
    clashes.slice(0, 6),
    ({ atMs, timelineEvent }) => `${atMs} ${timelineEvent.number}`,
    ({ atMs, timelineEvent }) => {
      const name = createElement("strong");
      setParts(name, [userText(timelineEvent.name)]);
      const verdict = createElement("span");
      setParts(verdict, describeVerdict(timelineEvent));
      return createElement("li", "", name, verdict, createElement("time", "", formatTime(atMs)));
    },
  );
  setText(element("clashes-more"), clashes.length > 6 ? `${clashes.length - 6} more in the timeline` : "");
}

/**
 * Draws a stacked bar for the events of each second, with losses in red on top.
 *
 * @param {readonly EventCounts[]} seconds
 */
export function drawRates(seconds) {
  const canvas = /** @type {HTMLCanvasElement} */ (element("spark"));
  const ratio = window.devicePixelRatio || 1;
  const width = Math.round(canvas.clientWidth * ratio);
  const height = Math.round(canvas.clientHeight * ratio);
  if (canvas.width !== width || canvas.height !== height) {
    canvas.width = width;
    canvas.height = height;
  }
  const context = canvas.getContext("2d");
  if (context === null) return;
  const style = getComputedStyle(canvas);
  const totals = seconds.map(({ gained, lost, other }) => gained + lost + other);
  const max = Math.max(5, ...totals);
  context.clearRect(0, 0, width, height);
  context.fillStyle = style.getPropertyValue("--line");
  context.fillRect(0, height - ratio, width, ratio);
  const step = width / seconds.length;
  for (const [index, { gained, lost, other }] of seconds.entries()) {
    let top = height;
    for (const [count, color] of /** @type {const} */ ([
      [other, "--quiet"],
      [gained, "--good"],
      [lost, "--bad"],
    ])) {
      if (count === 0) continue;
      // Use a minimum height, so that small counts stay visible next to large ones.
      const size = Math.max(2 * ratio, (count / max) * height);
      context.fillStyle = style.getPropertyValue(color);
      context.fillRect(index * step, top - size, Math.max(1, step - ratio), size);
      top -= size;
    }
  }
  const recent = totals.slice(-10, -1).reduce((sum, total) => sum + total, 0) / 9;
  setText(element("rate"), recent >= 10 ? Math.round(recent).toLocaleString("en") : recent.toFixed(1));
  setText(element("peak"), `peak ${Math.max(0, ...totals).toLocaleString("en")}`);
}
