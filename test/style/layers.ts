/** The files directly in `src`: the package's entry points. */
export const TOP = "(top)";

/** The highest layer of the core. */
export const CORE = 8;

/** The lowest layer that uses the library through its entry points, as users do. */
export const ADDONS = 13;

/** Folders whose sub-folders each have a layer. */
export const GROUPING_FOLDERS: readonly string[] = ["features", "drivers", "addons"];

/** The layer of each folder of `src`. Imports go downward only. */
export const LAYERS: ReadonlyMap<string, number> = new Map([
  ["kernel", 0],
  ["clients", 1],
  ["bus", 2],
  ["lease", 2],
  ["wire", 3],
  ["monitor", 4],
  ["resolve", 4],
  ["replication", 4],
  ["global", 5],
  ["groups", 5],
  ["machine", 6],
  ["runtime", 7],
  ["node", CORE],
  ["features/objects", 9],
  ["features/pubsub", 9],
  ["features/singleton", 9],
  ["api", 10],
  ["drivers/jetstream", 11],
  ["drivers/postgres", 11],
  ["drivers/redis", 11],
  ["drivers/s3", 11],
  ["testing", 12],
  ["addons/web", 12],
  ["addons/channels", ADDONS],
  ["addons/http", ADDONS],
  ["addons/otel", ADDONS],
  ["addons/socket-io", ADDONS],
  ["cli", ADDONS],
  [TOP, 14],
]);

/** Allowed imports between folders of the same layer. */
export const SIDEWAYS: readonly { readonly from: string; readonly to: string; readonly reason: string }[] = [
  {
    from: "lease",
    to: "bus",
    reason: "the host of the embedded bus keeps leases, and nodes reach them over that bus",
  },
];
