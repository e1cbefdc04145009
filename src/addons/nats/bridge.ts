import type { NatsConnection } from "nats";
import type { ClusterNode, WaitingOptions } from "../../index.ts";
import { InvalidArgumentError, invalidSetting } from "../../kernel/errors/errors.ts";
import { defaultLoggers, safeLogger, warningsToStderr } from "../../kernel/logging/logger.ts";
import { checkKeys, checkWholeNumber } from "../../kernel/validation/options.ts";
import { hasMethod } from "../../kernel/validation/unknown-fields.ts";
import { systemClock } from "../web/system-clock.ts";
import { expose } from "./expose.ts";
import { feed } from "./feed.ts";
import { natsHandle } from "./handle.ts";
import { ServerRoundTrips } from "./round-trips.ts";
import type { BridgeParts } from "./subscriber.ts";
import type { Bridge, BridgeOptions, NatsHandle } from "./types.ts";

const OPTIONS = new Set(["connection", "logger", "limits"]);
const LIMITS = new Set(["pendingMessages", "pendingBytes"]);
const LEVELS = ["debug", "info", "warn", "error"];
/** NATS cannot slow a publisher down, so a whole burst may arrive before the first listener has finished. */
const PENDING_MESSAGES = 100_000;
const PENDING_BYTES = 64 * 2 ** 20;

/**
 * Lets programs in any language work with the node's cluster through their NATS client.
 *
 * @throws InvalidArgumentError
 */
export function createBridge(node: ClusterNode, options: BridgeOptions): Bridge {
  if (typeof node?.spawn !== "function")
    throw new InvalidArgumentError("node", node, "the node that `await startNode()` returns");
  checkKeys(options, OPTIONS, "createBridge()");
  const { limits = {}, logger = defaultLoggers.get(node) ?? warningsToStderr } = options;
  // Both client packages have the methods that the bridge uses.
  const connection = options.connection as NatsConnection;
  if (!["subscribe", "request", "closed"].every((method) => hasMethod(connection, method)))
    throw invalidSetting("connection", connection, "what `await connect()` of a NATS client returns");
  if (LEVELS.some((level) => typeof Object(logger)[level] !== "function"))
    throw new InvalidArgumentError("logger", logger, `an object with the methods ${LEVELS.join(", ")}`);
  checkKeys(limits, LIMITS, "the limits of createBridge()", "limits.");
  const clock = systemClock();
  const parts: BridgeParts = {
    node,
    connection,
    connectionClosed: closedSignalOf(connection),
    roundTrips: new ServerRoundTrips(connection, clock),
    clock,
    logger: safeLogger(logger),
    limits: {
      pendingMessages: checkWholeNumber("limits.pendingMessages", limits.pendingMessages ?? PENDING_MESSAGES),
      pendingBytes: checkWholeNumber("limits.pendingBytes", limits.pendingBytes ?? PENDING_BYTES),
    },
  };
  return {
    expose: (type, given) => expose(parts, type, given),
    service: <T>(prefix: string, given: WaitingOptions = {}) =>
      natsHandle(parts, prefix, given) as NatsHandle<T>,
    feed: (name, subject, listener) => feed(parts, name, subject, listener),
  };
}

/** A promise would keep every closed intake in memory, because its callbacks cannot be removed. */
function closedSignalOf(connection: NatsConnection): AbortSignal {
  const controller = new AbortController();
  void connection.closed().then((error) => controller.abort(error ?? null));
  return controller.signal;
}
