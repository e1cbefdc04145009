/** The metrics that Prometheus and OpenTelemetry get from `stats().streams`. */
export const STREAM_METRICS = [
  { field: "open", name: "streams", unit: "{stream}", help: "Streams that have not exited" },
  { field: "readers", name: "stream.readers", unit: "{reader}", help: "Readers of this node's streams" },
  { field: "bytes", name: "stream.buffer", unit: "By", help: "Size of the items that streams keep" },
  { field: "items", name: "stream.items", unit: "{item}", help: "Items that sources yielded", isTotal: true },
  { field: "failed", name: "stream.failures", unit: "{stream}", help: "Sources that failed", isTotal: true },
] as const;
