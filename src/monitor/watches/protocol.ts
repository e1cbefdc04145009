import { exitReason } from "../../wire/reason.ts";
import { flag, list, nat, tuple, type UnionOf, type Variants } from "../../wire/schema.ts";
import { EXITS_PER_MESSAGE, SERIALS_PER_MESSAGE } from "../limits.ts";

const serials = list(nat, SERIALS_PER_MESSAGE);

/** Messages between a watcher and the node whose processes it monitors. Processes are identified by serial. */
export const monitorMessages = {
  watch: [80, { serials }],
  unwatch: [81, { serials }],
  /** These processes have exited. Exits are numbered per watcher from 1, and `first` is the number of the first one here. */
  exited: [82, { first: nat, ends: list(tuple({ serial: nat, reason: exitReason }), EXITS_PER_MESSAGE) }],
  /** The count and checksum of the watcher's watches, and the number of the last exit that it received. */
  watchCheck: [83, { count: nat, hash: nat, seen: nat }],
  /** Asks a watcher to send its full watch list. */
  watchResync: [84, {}],
  watchAll: [85, { index: nat, last: flag, serials }],
} as const satisfies Variants;

export type MonitorMessage = UnionOf<typeof monitorMessages>;
export type ExitNotice = Extract<MonitorMessage, { kind: "exited" }>["ends"][number];
