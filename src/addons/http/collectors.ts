import type { Metric, Registry } from "prom-client";
import type { Histogram } from "../../index.ts";
import { LATENCY_BUCKETS_MS } from "../../kernel/telemetry/telemetry.ts";

export const PREFIX = "rollcall_";

type Labels = Readonly<Record<string, string>>;
export type Series<T> = readonly (readonly [labels: Labels, value: T])[];

interface Sample {
  readonly labels: Labels;
  readonly value: number;
  readonly metricName?: string;
}

const BOUNDS = [...LATENCY_BUCKETS_MS.map((ms) => String(ms / 1_000)), "+Inf"];

/** Adds plain collectors to a registry, because prom-client's histograms cannot take finished buckets. */
export class Collectors {
  readonly #registry: Registry;

  constructor(registry: Registry) {
    this.#registry = registry;
  }

  counter(name: string, help: string, series: () => number | Series<number>): void {
    this.#add("counter", `${PREFIX}${name}_total`, help, () => plainSamplesOf(series()));
  }

  gauge(name: string, help: string, series: () => number | Series<number>): void {
    this.#add("gauge", PREFIX + name, help, () => plainSamplesOf(series()));
  }

  histogram(name: string, help: string, series: () => Series<Histogram>): void {
    this.#add("histogram", PREFIX + name, help, () =>
      series().flatMap((one) => samplesOf(PREFIX + name, ...one)),
    );
  }

  #add(type: string, name: string, help: string, samples: () => readonly Sample[]): void {
    const get = async () => ({ name, help, type, aggregator: "sum", values: samples() });
    this.#registry.registerMetric({ name, get, reset: () => undefined } as unknown as Metric);
  }
}

/** Turns the keys of a record into the values of a label. */
export function seriesOf<T>(
  label: string,
  record: Readonly<Record<string, T>>,
  others: Labels = {},
): Series<T> {
  return Object.entries(record).map(([key, value]) => [{ ...others, [label]: key }, value]);
}

function plainSamplesOf(series: number | Series<number>): readonly Sample[] {
  return typeof series === "number"
    ? [{ labels: {}, value: series }]
    : series.map(([labels, value]) => ({ labels, value }));
}

function samplesOf(name: string, labels: Labels, { buckets, count, sumMs }: Histogram): readonly Sample[] {
  let total = 0;
  return [
    ...BOUNDS.map((le, index) => {
      total += buckets[index] ?? 0;
      return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: total };
    }),
    { metricName: `${name}_sum`, labels, value: sumMs / 1_000 },
    { metricName: `${name}_count`, labels, value: count },
  ];
}
