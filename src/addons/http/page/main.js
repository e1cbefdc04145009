import { drawNames } from "./model/directory.js";
import { summarizeHealth } from "./model/health.js";
import { Model } from "./model/model.js";
import { currentToken, requestJson } from "./network/api.js";
import { LiveStream } from "./network/live-stream.js";
import { formatDuration, pluralize } from "./text/format.js";
import { escapeInvisible, truncate } from "./text/safe-text.js";
import { Access } from "./views/access.js";
import { drawClashes, drawRates, drawTimeline } from "./views/activity.js";
import { drawApplication, drawCoverage, recordTrends } from "./views/application.js";
import { drawDiagram } from "./views/diagram.js";
import { createElement, element, reconcile, setParts, setText } from "./views/dom.js";
import { Eviction } from "./views/eviction.js";
import { drawGroups } from "./views/groups.js";
import { restartInspection } from "./views/inspection.js";
import { closeStates } from "./views/type-states.js";

/* Events update the model immediately. The page is redrawn at most once per frame, and the long lists less often. */

const LISTS_EVERY_MS = 300;
const TICK_MS = 1_000;
/** The server pings every 2 s. After this long without data, the page warns. */
const SILENT_MS = 5_000;
const READY_EVERY_MS = 5_000;
/** A slow check takes 2 s, and `/readyz` runs two rounds of them. */
const READY_TIMEOUT_MS = 8_000;
const APPLICATION_EVERY_MS = 2_000;
/** How long a hidden tab keeps its connection. A browser allows only six connections per server across all tabs. */
const HIDDEN_MS = 30_000;
const RESYNCED_MS = 15_000;

const scope = new URLSearchParams(location.search).get("scope") ?? "default";
const model = new Model();
/** @type {import("./network/live-stream.js").Status} */
let status = { kind: "connecting" };
let statusAtMs = Date.now();
let contactAtMs = Date.now();
let isDrawScheduled = false;
let areListsDirty = true;
let isListTimerSet = false;
let listsDrawnAtMs = 0;
/** @type {import("./views/application.js").Application | undefined} */
let application;
/** @type {{ ready: boolean, checks: { name: string, ok: boolean, detail: string }[] } | undefined} */
let readiness;
let isPolling = false;
let isAskingReadiness = false;

const search = /** @type {HTMLInputElement} */ (element("search"));
const eventKind = /** @type {HTMLSelectElement} */ (element("event-kind"));
const pauseButton = /** @type {HTMLButtonElement} */ (element("hold"));
const internalSwitch = /** @type {HTMLInputElement} */ (element("internal"));
let isTimelinePaused = false;

const access = new Access(() => {
  closeStates();
  restartInspection();
  // The new token may not allow the names of rooms.
  for (const entry of application?.clients ?? []) entry.rooms = null;
  live.start();
  invalidateLists();
});
const eviction = new Eviction(scope, () => access.denyEviction());

const live = new LiveStream({
  url: `v1/watch/all?scope=${encodeURIComponent(scope)}`,
  fetch: (...args) => fetch(...args),
  after: (ms, run) => {
    const timer = setTimeout(run, ms);
    return () => clearTimeout(timer);
  },
  random: Math.random,
  token: currentToken,
  onEvents(events) {
    contactAtMs = Date.now();
    for (const { data, event } of events) model.applyEvent(event, data, contactAtMs);
    if (events.length > 0) invalidateLists();
  },
  onStatus(newStatus) {
    if (newStatus.kind === "refused" && newStatus.status === 401) access.promptAfterRefusal();
    status = newStatus;
    statusAtMs = Date.now();
    if (status.kind === "live") contactAtMs = statusAtMs;
    void pollApplication();
    void pollReadiness();
    scheduleDraw();
  },
});

function scheduleDraw() {
  if (isDrawScheduled) return;
  isDrawScheduled = true;
  requestAnimationFrame(draw);
}

function invalidateLists() {
  areListsDirty = true;
  scheduleDraw();
}

function draw() {
  isDrawScheduled = false;
  const nowMs = Date.now();
  const nodeMs = nowMs + model.skewMs;
  model.showsInternal = internalSwitch.checked;
  drawStatus(nowMs);
  drawHeader();
  drawHealth(nodeMs);
  drawDiagram(model, nodeMs);
  drawClashes(model);
  drawRates(model.timeline.rates(nodeMs));
  drawCounts();
  if (!areListsDirty) return;
  if (nowMs - listsDrawnAtMs < LISTS_EVERY_MS) {
    if (!isListTimerSet) setTimeout(onListTimer, LISTS_EVERY_MS - (nowMs - listsDrawnAtMs));
    isListTimerSet = true;
    return;
  }
  areListsDirty = false;
  listsDrawnAtMs = nowMs;
  const text = search.value.trim();
  drawNames(model, {
    text,
    nodeMs,
    canEvict: access.canEvict,
    evict: (row) => eviction.confirm(row, model.isSingleton(row)),
  });
  drawGroups(model, text);
  if (application !== undefined) drawApplication(application, text, model.showsInternal);
  if (!isTimelinePaused) drawTimeline(model, { text, kind: eventKind.value });
}

function drawCounts() {
  const { members, nodes } = model.hidden;
  setText(element("member-count"), pluralize(model.members - members, "membership"));
  setText(element("nodes-note"), nodes === 0 ? "" : `${pluralize(nodes, "command-line node")} hidden`);
}

function onListTimer() {
  isListTimerSet = false;
  scheduleDraw();
}

function drawHeader() {
  const { hello } = model;
  if (hello === undefined) return;
  setText(element("cluster"), truncate(escapeInvisible(hello.cluster), 40));
  setText(element("self"), truncate(escapeInvisible(hello.name), 40));
  setText(element("version"), hello.version);
  const scopes = /** @type {HTMLSelectElement} */ (element("scope"));
  element("scope-field").hidden = hello.scopes.length < 2;
  reconcile(
    scopes,
    hello.scopes,
    (name) => name,
    (name) => {
      const option = createElement("option", "", truncate(escapeInvisible(name), 40));
      option.value = name;
      option.selected = name === scope;
      return option;
    },
  );
}

/** @param {number} nowMs */
function drawStatus(nowMs) {
  const isSilent = status.kind === "live" && nowMs - contactAtMs > SILENT_MS;
  element("status").dataset["state"] = isSilent ? "waiting" : status.kind;
  setText(element("status-text"), isSilent ? "No answer" : statusText(nowMs));
  drawReadiness(isSilent ? undefined : readiness);
  const isStale = (isSilent || status.kind !== "live") && model.hello !== undefined;
  document.body.classList.toggle("stale", isStale);
  element("stale").hidden = !isStale;
  const refusal = status.kind === "refused" && (status.status === 401 ? "needs a token" : "refuses it");
  const age = formatDuration(nowMs - contactAtMs);
  if (isStale)
    setText(
      element("stale"),
      `The server of this page ${refusal || "does not answer"}. The last contact was ${age} ago.`,
    );
}

/** @param {typeof readiness} answer */
function drawReadiness(answer) {
  const { checks = [{ name: "server", ok: false, detail: "The server does not answer." }], ready } =
    answer ?? {};
  const failed = checks.filter(({ ok }) => !ok).length;
  const text = ready ? "Ready" : `Not ready: ${pluralize(failed, "check")} failed`;
  element("ready").dataset["state"] = ready === undefined ? "unknown" : ready ? "ready" : "unready";
  setText(element("ready-text"), ready === undefined ? "Readiness unknown" : text);
  reconcile(
    element("checks"),
    checks,
    ({ name }) => name,
    () => createElement("li", "", createElement("b"), createElement("span")),
    (item, { detail, name, ok }) => {
      item.dataset["ok"] = String(ok);
      setText(item.children[0], `${ok ? "✓" : "✕"} ${name}`);
      setText(item.children[1], escapeInvisible(detail));
    },
  );
}

/** @param {number} nowMs */
function statusText(nowMs) {
  if (status.kind === "live") return nowMs - model.resyncedAtMs < RESYNCED_MS ? "Live, resynced" : "Live";
  if (status.kind === "connecting") return model.hello === undefined ? "Connecting" : "Reconnecting";
  if (status.kind === "waiting") {
    const seconds = Math.max(0, Math.ceil((statusAtMs + status.ms - nowMs) / 1_000));
    return seconds > 0 ? `Reconnecting in ${seconds} s` : "Reconnecting";
  }
  if (status.kind === "paused") return "Paused";
  return status.status === 401 ? "Token needed" : `Refused: ${truncate(escapeInvisible(status.why), 60)}`;
}

/** @param {number} nodeMs */
function drawHealth(nodeMs) {
  const { details, headline, announcement, tone } = summarizeHealth(model, nodeMs);
  element("stage").dataset["tone"] = tone;
  setText(element("headline"), headline);
  setParts(element("details"), details);
  setText(element("spoken"), announcement);
  document.title = tone === "bad" || tone === "warn" ? `⚠ ${headline} · Rollcall` : "Rollcall";
}

async function pollApplication() {
  if (document.hidden || status.kind !== "live" || isPolling) return;
  isPolling = true;
  const token = currentToken();
  // The page already shows elsewhere that the server is unreachable or needs a token.
  /** @type {typeof application} */
  const fetched = await requestJson("v1/application").catch(() => undefined);
  isPolling = false;
  if (fetched === undefined || token !== currentToken()) return;
  application = fetched;
  recordTrends(fetched);
  model.workloads = new Map(fetched.nodes.map((workload) => [workload.node, workload]));
  invalidateLists();
}

/** The watch has the strict names, but not the nodes that did not answer. With `after`, the server reuses the watch's listing. */
async function pollUnanswered() {
  if (!document.hidden && status.kind === "live") {
    const url = `v1/strict-names?scope=${encodeURIComponent(scope)}&limit=1&after=~`;
    const listing = await requestJson(url).catch(() => undefined);
    if (listing !== undefined) drawCoverage("strict-coverage", "No current list from ", listing.unanswered);
  }
  setTimeout(pollUnanswered, APPLICATION_EVERY_MS);
}

async function pollReadiness() {
  if (document.hidden || isAskingReadiness) return;
  isAskingReadiness = true;
  readiness = await fetch("readyz", { cache: "no-store", signal: AbortSignal.timeout(READY_TIMEOUT_MS) })
    .then((response) => response.json())
    .catch(() => undefined);
  isAskingReadiness = false;
  scheduleDraw();
}

for (const input of [search, eventKind, internalSwitch])
  input.addEventListener("input", () => {
    listsDrawnAtMs = 0;
    invalidateLists();
  });
pauseButton.addEventListener("click", () => {
  isTimelinePaused = !isTimelinePaused;
  pauseButton.setAttribute("aria-pressed", String(isTimelinePaused));
  setText(pauseButton, isTimelinePaused ? "Continue" : "Hold");
  invalidateLists();
});
element("inspect").addEventListener("toggle", restartInspection);
addEventListener("keydown", ({ key }) => {
  // A dialog closes by itself.
  if (key !== "Escape" || document.querySelector("dialog[open]") !== null) return;
  const panel = document.querySelector("#ready[open]") ?? document.activeElement?.closest("details[open]");
  panel?.removeAttribute("open");
  panel?.querySelector("summary")?.focus();
});
element("scope").addEventListener("change", (event) => {
  const chosen = /** @type {HTMLSelectElement} */ (event.target).value;
  location.search = new URLSearchParams({ scope: chosen }).toString();
});

let hiddenTimer = setTimeout(() => {}, 0);
document.addEventListener("visibilitychange", () => {
  clearTimeout(hiddenTimer);
  if (document.hidden) hiddenTimer = setTimeout(() => live.pause(), HIDDEN_MS);
  else {
    if (status.kind === "paused") live.start();
    void pollReadiness();
    void pollApplication();
    scheduleDraw();
  }
});
addEventListener("resize", scheduleDraw);
new ResizeObserver(scheduleDraw).observe(element("picture"));
setInterval(scheduleDraw, TICK_MS);
setInterval(() => void pollReadiness(), READY_EVERY_MS);
setInterval(() => void pollApplication(), APPLICATION_EVERY_MS);
void pollUnanswered();
live.start();
