import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { expect, test } from "vitest";
import { parse, stringify } from "yaml";
import { Programs } from "../../support/docs/sample-runner.ts";
import { describeWith } from "../../support/optional.ts";

const RULES = resolve("examples/deploy/alerts.yaml");

/** Values by series, in promtool's notation, with one value a minute. `$a` and `$b` stand for the labels of two pods. */
type Series = Readonly<Record<string, string>>;

const ZERO = "0x40";
const BUSY = "0+600x40";
/** A series that first appears at minute 10, and then counts 60 events a minute. */
const APPEARS = "_x10 60+60x30";
/** A few events in one minute, shortly before the alerts are read. */
const BLIP = "0x20 3x20";
const ENDS = (value: number): string => `${value}x9 stale`;

const ADD = 'type="counter",method="add"';
const UP_A = 'rollcall_nodes{$a,state="up"}';
const UP_B = 'rollcall_nodes{$b,state="up"}';
const FAST = `rollcall_object_call_duration_seconds_bucket{$a,${ADD},le="0.5"}`;
const FAILED_SAVES = 'rollcall_object_saves_total{$a,outcome="failed"}';
const FULL = 'rollcall_messages_total{$a,outcome="mailboxFull"}';
const REACHED = 'rollcall_lease_servers{$a,which="reached"}';
const REFUSALS = 'rollcall_object_refusals_total{$a,type="counter",limit="mailbox"}';
const FAILURES = `rollcall_object_call_failures_total{$a,${ADD},code="CALL_FAILED"}`;
const TIMEOUTS = 'rollcall_call_failures_total{$a,target="object",code="TIMEOUT"}';
const CRASHES = 'rollcall_nodes_down_total{$a,reason="disconnected"}';
const FAILING = 'rollcall_singletons_failing{$a,family="feed"}';
const RESTARTS = 'rollcall_singleton_restarts_total{$a,family="feed"}';
const NIGHTLY_FAILING = 'rollcall_schedule_failing{$a,schedule="nightly"}';

const HEALTHY: Series = {
  "up{$a}": "1x40",
  "up{$b}": "1x40",
  [UP_A]: "2x40",
  [UP_B]: "2x40",
  'rollcall_calls_total{$a,target="object"}': BUSY,
  [`rollcall_object_calls_total{$a,${ADD}}`]: BUSY,
  [FAST]: BUSY,
  [`rollcall_object_call_duration_seconds_bucket{$a,${ADD},le="2.5"}`]: BUSY,
  [`rollcall_object_call_duration_seconds_bucket{$a,${ADD},le="+Inf"}`]: BUSY,
  [FAILED_SAVES]: ZERO,
  [FULL]: ZERO,
  'rollcall_singletons_running{$a,family="feed"}': "20x40",
  [REACHED]: "3x40",
  'rollcall_lease_servers{$a,which="needed"}': "2x40",
};

const VANISHED: Series = { "up{$a}": ENDS(1), "up{$b}": ENDS(1), [UP_A]: ENDS(2), [UP_B]: ENDS(2) };

/** A healthy cluster whose failure counters are at 1, with one scrape missing. */
function withMissedScrape(minute: number): Series {
  const values = (at: (index: number) => number, missed = "stale"): string =>
    Array.from({ length: 41 }, (_, index) => (index === minute ? missed : at(index))).join(" ");
  const old = [CRASHES, TIMEOUTS, FAILURES, REFUSALS, FAILED_SAVES, FULL].map((name) => [name, "1x40"]);
  return Object.fromEntries(
    Object.entries<string>({ ...HEALTHY, ...Object.fromEntries(old) }).map(([name, usual]) => [
      name,
      usual === BUSY
        ? values((index) => 600 * index)
        : values(() => Number.parseInt(usual, 10), name.startsWith("up") ? "0" : "stale"),
    ]),
  );
}

/** How each cluster differs from a healthy one, and all alerts that fire between minute 20 and minute 30. */
const SCENARIOS: readonly (readonly [name: string, changes: Series, alerts: readonly string[]])[] = [
  ["healthy", {}, []],
  [
    "all pods are down",
    { "up{$a}": "1x9 0x30", "up{$b}": "1x9 0x30", [UP_A]: ENDS(2), [UP_B]: ENDS(2) },
    ["AllNodesDown", "NodeUnreachable"],
  ],
  ["all pods have vanished", VANISHED, ["AllNodesDown"]],
  [
    "all pods have vanished, and another cluster runs",
    { ...VANISHED, 'rollcall_nodes{job="other",instance="c",state="up"}': "1x40" },
    ["AllNodesDown"],
  ],
  ["no pod ever started", { "up{$a}": ZERO, "up{$b}": ZERO, [UP_A]: "_", [UP_B]: "_" }, ["AllNodesDown"]],
  ["one pod keeps crashing", { "up{$b}": ZERO, [UP_A]: "1x40", [UP_B]: "_" }, ["NodeUnreachable"]],
  ["a target of another job is down", { 'up{job="other",instance="c"}': ZERO }, []],
  ["one scrape fails", { "up{$a}": "1x21 0 1x17", [UP_A]: "2x21 stale 2x17", [UP_B]: "2x21 stale 2x17" }, []],
  [
    "a pod leaves in a deploy",
    {
      "up{$b}": "1x21 stale",
      [UP_B]: "2x21 stale",
      [UP_A]: "2x20 1x19",
      'rollcall_nodes_down_total{$a,reason="left"}': "_x21 1x19",
    },
    [],
  ],
  ["calls time out", { [TIMEOUTS]: APPEARS }, ["CallersFailing"]],
  ["callers abort", { 'rollcall_call_failures_total{$a,target="object",code="ABORTED"}': APPEARS }, []],
  ["a method fails", { [FAILURES]: APPEARS }, ["CallsFailing"]],
  [
    "a client calls an unknown method",
    {
      'rollcall_object_calls_total{$a,type="counter",method="_OTHER"}': "0+1x40",
      'rollcall_object_call_failures_total{$a,type="counter",method="_OTHER",code="INVALID_ARGUMENT"}':
        "0+1x40",
    },
    [],
  ],
  ["calls are slow", { [FAST]: ZERO }, ["CallsSlow"]],
  ["calls are refused", { [REFUSALS]: APPEARS }, ["CallsRefused"]],
  ["saves fail", { [FAILED_SAVES]: "0x9 1+1x30" }, ["SavesFailing"]],
  ["the first node is lost", { [CRASHES]: "_x22 1x18" }, ["NodeLost"]],
  ["another node is lost", { [CRASHES]: "1x22 2x18" }, ["NodeLost"]],
  ["a node was lost long ago", { [CRASHES]: "_x5 1x35" }, []],
  ...[15, 25].map(
    (minute) =>
      [
        `every series misses the scrape of minute ${minute}, long after a loss`,
        withMissedScrape(minute),
        [],
      ] as const,
  ),
  ["the cluster is split", { [UP_A]: "2x9 1x30", [UP_B]: "2x9 1x30" }, ["ClusterSplit"]],
  ["lease servers are down", { [REACHED]: "3x9 1x30" }, ["NoLeaseMajority"]],
  ["jobs cannot start", { [FAILING]: "0x9 2x30" }, ["JobsFailing"]],
  ["jobs fail between scrapes", { [FAILING]: ZERO, [RESTARTS]: APPEARS }, ["JobsFailing"]],
  ["jobs fail now and then", { [FAILING]: "1x40", [RESTARTS]: "0+1x40" }, []],
  ["keys lack room", { 'rollcall_singletons_waiting{$a,family="feed"}': "0x9 4x30" }, ["JobsWaiting"]],
  ["a nightly job keeps failing", { [NIGHTLY_FAILING]: "0x9 1x30" }, ["ScheduleFailing"]],
  [
    "a nightly job is being retried at most scrapes",
    { [NIGHTLY_FAILING]: `0x9 ${"1 0 0 0 0 ".repeat(6)}1` },
    ["ScheduleFailing"],
  ],
  ["a nightly job succeeds at its retry", { [NIGHTLY_FAILING]: "0x9 1 0x29" }, []],
  ["mailboxes are full", { [FULL]: "0x9 1+1x30" }, ["MailboxesFull"]],
  [
    "everything fails for a moment",
    {
      ...Object.fromEntries([TIMEOUTS, FAILURES, REFUSALS, FAILED_SAVES, FULL].map((name) => [name, BLIP])),
      [REACHED]: "3x21 1 3x17",
      [UP_A]: "2x21 1 2x17",
    },
    [],
  ],
];

test("every Prometheus alert has a test scenario in which it fires", () => {
  const rules: { alert: string }[] = parse(readFileSync(RULES, "utf8")).groups[0].rules;
  expect(new Set(SCENARIOS.flatMap(([, , alerts]) => alerts.map((alert) => `Rollcall${alert}`)))).toEqual(
    new Set(rules.map(({ alert }) => alert)),
  );
});

// promtool's samples are exactly a minute apart, so before version 3 it finds two even in a window of one minute.
test("every Prometheus alert's time window covers at least three one-minute scrapes", () => {
  const windows = readFileSync(RULES, "utf8").match(/\[\d+[a-z]\]/g) ?? [];
  expect(windows.length).toBeGreaterThan(5);
  expect(windows.filter((window) => /s|\[[12]m/.test(window))).toEqual([]);
});

describeWith("promtool", "the alerts", (promtool) => {
  test("each Prometheus alert fires only in the test scenarios meant to trigger it", ({ onTestFinished }) => {
    const tests = SCENARIOS.map(([name, changes, alerts]) => ({
      name,
      interval: "1m",
      input_series: Object.entries({ ...HEALTHY, ...changes }).map(([series, values]) => ({
        series: series.replace(/\$(\w)/, 'job="counters",instance="$1"'),
        values,
      })),
      promql_expr_test: [
        {
          // The comment names the scenario in promtool's report.
          expr: `group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[10m])) # ${name}`,
          eval_time: "30m",
          exp_samples: alerts.map((alert) => ({ labels: `{alertname="Rollcall${alert}"}`, value: 1 })),
        },
      ],
    }));
    const programs = new Programs("alerts");
    onTestFinished(() => programs.end());
    const file = programs.write(
      "test.yaml",
      stringify({ rule_files: [RULES], evaluation_interval: "1m", tests }),
    );
    const { status, stderr, stdout } = spawnSync(promtool, ["test", "rules", file], { encoding: "utf8" });
    expect(status, stdout + stderr).toBe(0);
  });
});
