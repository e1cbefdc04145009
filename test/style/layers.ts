/** The layer name of the files directly in `src`, which are the package's entry points. */
export const TOP = "(top)";

/** The highest layer of the core. */
const CORE = 8;

/** The lowest layer that uses the library through its entry points, as users do. */
export const ADDONS = 13;

/** Folders that only group others: each of their sub-folders has its own layer. */
export const GROUPING_FOLDERS: readonly string[] = ["features", "drivers", "addons"];

/** The layer of each folder of `src`. A folder may import only from lower layers. */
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
  ["features/methods", 9],
  ["features/objects", 9],
  ["features/pubsub", 9],
  ["features/schedule", 9],
  ["features/services", 9],
  ["features/streams", 9],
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
  ["addons/nats", ADDONS],
  ["addons/otel", ADDONS],
  ["addons/socket-io", ADDONS],
  ["cli", ADDONS],
  [TOP, 14],
]);

/** Allowed imports between folders of the same layer. */
export const SIDEWAYS: readonly { readonly from: string; readonly to: string; readonly reason: string }[] = [
  {
    from: "features/objects",
    to: "features/methods",
    reason: "definitions, handles and metrics are shared with services",
  },
  {
    from: "features/services",
    to: "features/methods",
    reason: "definitions, handles and metrics are shared with objects",
  },
  {
    from: "features/schedule",
    to: "features/objects",
    reason: "A schedule keeps its record in a store of objects.",
  },
  {
    from: "features/streams",
    to: "features/methods",
    reason: "Streams read their sources as the streams of services do.",
  },
];

/**
 * Features may import this file, which holds only the type of a node. The type cannot be split by layer: an overload that a user
 * adds by module augmentation would hide an inherited method.
 */
export const NODE_TYPE = "src/api/cluster-node.ts";

/** The file that lists the internals that add-ons may use beyond the public API. */
export const INSIDE = "src/api/inside.ts";

/** Do not meet this limit by grouping exports into an object. Use a public export, or move a general helper to `kernel`. */
export const MAX_INSIDE_NAMES = 30;

/** What add-ons and the command line may import from outside their own folder. Both paths are prefixes. */
export const ADDON_IMPORTS: readonly { readonly from: string; readonly to: readonly string[] }[] = [
  { from: "src/", to: ["src/index.ts", INSIDE, "src/kernel/", "src/addons/web/"] },
  {
    from: "src/cli/",
    to: ["src/http.ts", "src/jetstream.ts", "src/postgres.ts", "src/redis.ts", "src/api/lease-variables.ts"],
  },
  // The bridge reads the status events of both NATS client packages, as the bus does.
  { from: "src/addons/nats/", to: ["src/clients/nats/client.ts"] },
  // `rollcall doctor` checks servers with the same drivers and clients that nodes use.
  { from: "src/cli/doctor/", to: ["src/drivers/", "src/clients/"] },
  // Its messages between NATS servers must use a subject that the permissions of nodes allow.
  { from: "src/cli/doctor/links.ts", to: ["src/wire/subjects.ts"] },
  // Environment variables are validated before a driver is loaded, because the driver's package may be missing.
  {
    from: "src/cli/environment.ts",
    to: ["src/drivers/redis/client/address.ts"],
  },
];
