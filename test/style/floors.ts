/** The files that stand in `src` itself: what the package exports. */
export const TOP = "(top)";

/** The floor of the programs: the command line, the HTTP service and the Socket.IO adapter. */
export const PROGRAMS = 11;

/** Each folder of `src` and its floor. Imports go downward only. */
export const FLOORS: ReadonlyMap<string, number> = new Map([
  ["kernel", 0],
  ["clients", 1],
  ["web", 1],
  ["bus", 2],
  ["lease", 2],
  ["wire", 3],
  ["monitor", 4],
  ["resolve", 4],
  ["replication", 4],
  ["global", 5],
  ["groups", 5],
  ["pubsub", 5],
  ["machine", 6],
  ["runtime", 7],
  ["objects", 8],
  ["node", 9],
  ["otel", 10],
  ["testing", 10],
  ["channels", PROGRAMS],
  ["cli", PROGRAMS],
  ["http", PROGRAMS],
  ["socket-io", PROGRAMS],
  [TOP, 12],
]);

/** Imports between folders of one floor that are meant. */
export const SIDEWAYS: readonly { readonly from: string; readonly to: string; readonly reason: string }[] = [
  {
    from: "lease",
    to: "bus",
    reason: "the host of the embedded bus keeps leases, and nodes reach them over that bus",
  },
];
