import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError, messageOf } from "../../kernel/errors/errors.ts";
import { WarningFilter } from "../../kernel/logging/warning-filter.ts";
import { usableHeapBytes } from "../../kernel/memory/process-memory.ts";
import { checkBoolean, checkKeys } from "../../kernel/validation/options.ts";
import { checkText } from "../../kernel/validation/text.ts";

/** The options of `createEmitter`. */
export interface EmitterOptions {
  /** Separates Socket.IO applications in one cluster. Default: `default`. */
  readonly key?: string | undefined;
  /**
   * Total size of the operations that other servers have not acknowledged. At overflow, the largest backlog is discarded. Volatile
   * events are not buffered for a server that is down. Default: 1/8 of the heap limit.
   */
  readonly bufferBytes?: number | undefined;
  /** How long emits are buffered for an unreachable server, in milliseconds. Default: 120,000. */
  readonly peerTimeoutMs?: number | undefined;
  /**
   * Receives the errors that have no caller. These are an event that cannot be encoded, which no client gets, and events that another
   * server may lack: the buffer overflowed or timed out, the sender learned of a join too late, or it closed while that server was
   * unreachable. It cannot report a server that it has never reached. Default: `process.emitWarning`.
   */
  readonly onError?: ((error: unknown) => void) | undefined;
}

/** The options of `createAdapter`. */
export interface AdapterOptions extends EmitterOptions {
  /**
   * Return false for rooms that other servers should not track. Emits to these go to all servers. Use the same function
   * everywhere. Default: all rooms are tracked.
   */
  readonly announce?: ((room: string, namespace: string) => boolean) | undefined;
  /** Total size of the events and the absent clients' data that are kept for connection state recovery. Default: 1/16 of the heap limit. */
  readonly recoveryBytes?: number | undefined;
  /** If false, `await socket.join()` takes no round trip, and other servers may not count the socket yet. Default: true. */
  readonly waitForJoins?: boolean | undefined;
  /**
   * The events that every server passes on with `io.local`: the same distinct items, in the same order, within a minute. A client that
   * changes servers gets each item once, or does not recover. Use the same list everywhere. Default: none.
   */
  readonly sharedFeeds?: readonly string[] | undefined;
  /** Runs your previous adapter beside this one, to move a live site. No client recovers on a server with this option. */
  readonly migration?: Migration | undefined;
}

/** The option `migration` of `createAdapter`. */
export interface Migration {
  /** The previous value of Socket.IO's `adapter` option. */
  readonly from: ((nsp: never) => object) | (new (nsp: never) => object);
  /** The server receives through both adapters. Use `old` until every server has this option, and then `rollcall`. */
  readonly sendThrough: "old" | "rollcall";
}

export type Settings = Readonly<ReturnType<typeof parseOptions>>;

const EMITTER_KEYS = ["key", "bufferBytes", "peerTimeoutMs", "onError"];
const KEYS = {
  createEmitter: EMITTER_KEYS,
  createAdapter: [...EMITTER_KEYS, "announce", "recoveryBytes", "waitForJoins", "sharedFeeds", "migration"],
};

/** @throws InvalidArgumentError */
export function parseOptions(owner: keyof typeof KEYS, node: ClusterNode, options: AdapterOptions = {}) {
  if (typeof node?.spawn !== "function")
    throw new InvalidArgumentError("node", node, "the node that `await startNode()` returns");
  checkKeys(options, new Set(KEYS[owner]), `${owner}()`, "options.");
  const heapBytes = usableHeapBytes();
  const {
    bufferBytes = Math.floor(heapBytes / 8),
    peerTimeoutMs = 120_000,
    recoveryBytes = heapBytes / 16,
  } = options;
  for (const [name, value] of Object.entries({ bufferBytes, peerTimeoutMs, recoveryBytes }))
    if (typeof value !== "number" || !(value > 0))
      throw new InvalidArgumentError(`options.${name}`, value, "a number above 0");
  const { announce, key = "default", onError = warnOnce(), sharedFeeds = [], waitForJoins = true } = options;
  if (!Array.isArray(sharedFeeds) || sharedFeeds.some((event) => typeof event !== "string"))
    throw new InvalidArgumentError("options.sharedFeeds", sharedFeeds, "an array of event names");
  checkBoolean("options.waitForJoins", waitForJoins);
  for (const [name, value] of Object.entries({ announce, onError }))
    if (value !== undefined && typeof value !== "function")
      throw new InvalidArgumentError(`options.${name}`, value, "a function");
  // A failing error handler must not throw into `emit` either.
  const report = (error: unknown): void => void (async () => onError(error))().catch(warnOnce());
  return {
    key: checkText(key, "options.key", 256),
    bufferBytes,
    peerTimeoutMs,
    recoveryBytes,
    waitForJoins,
    sharedFeeds,
    announce,
    migration: options.migration === undefined ? undefined : parseMigration(options.migration),
    onError: report,
  };
}

function parseMigration(migration: Migration): Migration {
  const { from, sendThrough } = Object(migration);
  if (typeof from !== "function")
    throw new InvalidArgumentError("options.migration.from", from, "your previous Socket.IO adapter");
  checkKeys(migration, new Set(["from", "sendThrough"]), "createAdapter()", "options.migration.");
  if (sendThrough !== "old" && sendThrough !== "rollcall")
    throw new InvalidArgumentError("options.migration.sendThrough", sendThrough, '"old" or "rollcall"');
  return { from, sendThrough };
}

function warnOnce(): (error: unknown) => void {
  const filter = new WarningFilter();
  return (error) => {
    const detail = error instanceof Error ? (error.stack ?? "") : "";
    if (filter.allows(messageOf(error)))
      process.emitWarning(messageOf(error), { code: "ROLLCALL_SOCKET_IO", detail });
  };
}
