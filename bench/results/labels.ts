// The figures that docs/benchmarks.md shows, and their labels there.
import { ERLANG_GLOBAL } from "../baselines/erlang.ts";
import { EFFECT, EFFECT_TUNED, STRICT_OBJECTS, STRICT_OBJECTS_TUNED } from "../benchmarks/effect.ts";
import { HEAP, NEW_CONNECTION, TAKEOVER } from "../benchmarks/gateways.ts";
import { LATENCY } from "../benchmarks/socket-io.ts";
import { P99 } from "../measuring/latency.ts";
import { LONGEST_READ } from "../services/signals.ts";

/** Stands for the best of a benchmark's `rivals`. For a further figure, it is the reference with the lowest. */
export const BEST_RIVAL = Symbol("best rival");

/** Selects one median of a report. */
export interface Source {
  readonly benchmark: string;
  /** Default: Rollcall. */
  readonly reference?: string | typeof BEST_RIVAL;
  /** Default: the benchmark's main figure. */
  readonly extra?: string | undefined;
}

export type Line = readonly [label: string, first: Source, second: Source, ...more: Source[]];

export interface Table {
  /** `figures` has a column for each source, `ratio` adds the ratio of two, and `named ratio` also names the reference. */
  readonly kind: "figures" | "ratio" | "named ratio";
  readonly headings: readonly string[];
  readonly lines: readonly Line[];
}

const ERLANG_PG = "Erlang pg";
const REQUEST = "plain request";

/** Other references keep their names. */
export const REFERENCE_LABELS: Readonly<Record<string, string>> = {
  [REQUEST]: "NATS request",
  "plain request, then publish": "NATS request, then publish",
  "plain publish": "NATS publish, which does not check that the name is free",
  "plain publish to all three": "NATS publish",
  "plain publish, with copies": "NATS publish, with a copy for each member",
  redlock: "`redlock`",
  "redlock, 1000 waiters": "`redlock`",
};

function beside(
  label: string,
  benchmark: string,
  reference: string | typeof BEST_RIVAL,
  extra?: string,
): Line {
  return [label, { benchmark, extra }, { benchmark, reference, extra }];
}

function gateways(label: string, extra?: string): Line {
  return [label, { benchmark: "gateways", extra }, { benchmark: "gateways-watch", extra }];
}

function services(label: string, benchmark: string, extra?: string): Line {
  return [...beside(label, benchmark, "Moleculer", extra), { benchmark, reference: "NATS services", extra }];
}

function effect(label: string, benchmark: string): Line {
  return [label, { benchmark, reference: EFFECT }, { benchmark, reference: STRICT_OBJECTS }, { benchmark }];
}

/** By the name in the page's marker. */
export const TABLES: Readonly<Record<string, Table>> = {
  erlang: {
    kind: "ratio",
    headings: ["what is measured", "Rollcall", "Erlang", "ratio"],
    lines: [
      beside("register a name, median µs", "register", ERLANG_GLOBAL),
      beside("register a name, p99 µs", "register", ERLANG_GLOBAL, P99),
      beside("register a name just after the start, median µs", "register-cold", ERLANG_GLOBAL),
      beside("register a name just after the start, p99 µs", "register-cold", ERLANG_GLOBAL, P99),
      beside("look up one of 1,000 names, ns", "whereis-1k", ERLANG_GLOBAL),
      beside("list a group of 10 members, ns", "members-10", ERLANG_PG),
      beside("list a group of 1,000 members, ns", "members-1000", ERLANG_PG),
      beside("publish to 1,000 members, deliveries a second", "crowd", ERLANG_PG),
      [
        "remove the 1,000 names of a killed node, ms",
        { benchmark: "death", reference: "Rollcall by default" },
        { benchmark: "death", reference: ERLANG_GLOBAL },
      ],
      beside(
        "remove the 1,000 names of a killed node with [`advisories`](nats.md#noticing-a-killed-node) and `disconnectGraceMs: 0`, ms",
        "death",
        ERLANG_GLOBAL,
      ),
    ],
  },
  gateways: {
    kind: "figures",
    headings: ["what is measured", "without a watch", "each node watches all names"],
    lines: [
      gateways("processor time of a new connection, µs", NEW_CONNECTION),
      gateways("processor time to take over a name with `reregister`, µs", TAKEOVER),
      gateways("heap and buffers of one node, MB", HEAP),
      gateways("longest stall of a node's event loop when another node is killed, ms"),
    ],
  },
  plain: {
    kind: "named ratio",
    headings: ["what is measured", "Rollcall", "compared with", "its figure", "ratio"],
    lines: [
      beside("calls to a process, per second", "calls", REQUEST),
      beside("", "calls", "reply inbox"),
      beside("one call, median µs", "call", REQUEST),
      beside("", "call", "reply inbox"),
      beside("one call, p99 µs", "call", REQUEST, P99),
      beside("calls to objects, per second", "object-calls", REQUEST),
      beside("registrations a second", "registrations", "plain request, then publish"),
      beside("", "registrations", "plain publish"),
      beside("publish to 3 members, deliveries a second", "deliveries", "plain publish to all three"),
      beside("publish to 1,000 members, deliveries a second", "crowd", "plain publish, with copies"),
      beside("one strict name, median µs", "strict", "redlock"),
      beside("one strict name just after the start, median µs", "strict-cold", "redlock"),
      beside("strict names a second, 64 at a time", "strict-64", "redlock"),
      beside("one strict name with 1,000 waiters, grants a second", "queue-redis", "redlock, 1000 waiters"),
    ],
  },
  lookups: {
    kind: "ratio",
    headings: ["what is measured", "Rollcall", "pipelined `GET`", "ratio"],
    lines: [beside("strict lookups a second, on three Redis servers", "strict-lookups", "plain GET")],
  },
  effect: {
    kind: "figures",
    headings: ["what is measured", EFFECT, "strict objects", "ordinary objects"],
    lines: [
      effect("calls a second, 256 at a time", "effect-calls"),
      effect("one call, median µs", "effect-call"),
      effect("all keys answer after a kill, ms", "effect-kill"),
      [
        "the same with locks and leases of 2 s",
        { benchmark: "effect-kill", reference: EFFECT_TUNED },
        { benchmark: "effect-kill", reference: STRICT_OBJECTS_TUNED },
      ],
    ],
  },
  services: {
    kind: "figures",
    headings: ["what is measured", "Rollcall", "Moleculer", "NATS services"],
    lines: [
      services("calls a second", "service-calls"),
      beside("calls a second, with metadata and one middleware", "service-meta", "Moleculer"),
      services("latency, median µs", "service-call"),
      services("latency while one instance takes 50 ms for each call, p99 ms", "service-slow"),
      services("failed calls when an instance is killed", "service-sigkill"),
      services("longest call when an instance is killed, ms", "service-sigkill", LONGEST_READ),
    ],
  },
  socketIo: {
    kind: "named ratio",
    headings: ["what is measured", "Rollcall", "compared with", "its figure", "ratio"],
    lines: [
      beside("single emits: processor time of each, µs", "socket-io-all", BEST_RIVAL),
      beside("single emits: latency, median µs", "socket-io-all", BEST_RIVAL, LATENCY),
      beside("single emits: latency, p99 µs", "socket-io-all", BEST_RIVAL, P99),
      beside("bursts of 100 at full speed: emits a second", "socket-io-bursts", BEST_RIVAL),
    ],
  },
};
