import { createHash } from "node:crypto";
import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { defaultLoggers, safeLogger, warningsToStderr } from "../../kernel/logging/logger.ts";
import { checkKeys } from "../../kernel/validation/options.ts";
import { checkLimits } from "./limits/limits.ts";
import { originCheck } from "./transports/origin.ts";
import type { ChannelsOptions } from "./types.ts";

/** The validated options of `createChannels`, with defaults. */
export type Settings = Readonly<ReturnType<typeof parseOptions>>;

const KEYS = new Set(["connect", "store", "path", "origins", "limits", "name", "logger", "routing"]);
const DEFAULT_PATH = "/socket";
const PATH = /^(?:\/[^/?#\s]+)+$/;
const LEVELS = ["debug", "info", "warn", "error"] as const;

/** @throws InvalidArgumentError */
export function parseOptions(node: ClusterNode, options: ChannelsOptions<unknown>) {
  if (typeof node?.spawn !== "function")
    throw new InvalidArgumentError("node", node, "the node that `await startNode()` returns");
  checkKeys(options, KEYS, "createChannels()");
  const {
    connect,
    logger = defaultLoggers.get(node) ?? warningsToStderr,
    path = DEFAULT_PATH,
    store,
  } = options;
  if (typeof connect !== "function")
    throw new InvalidArgumentError(
      "connect",
      connect,
      "a function that returns the user, or undefined to refuse",
    );
  if (typeof path !== "string" || !PATH.test(path))
    throw new InvalidArgumentError("path", path, "a path such as /socket");
  if (store !== undefined && (typeof store !== "object" || store === null))
    // A URL in place of a store may contain a password.
    throw new InvalidArgumentError("store", "(hidden)", "an object store, such as fileObjects()");
  if (LEVELS.some((level) => typeof logger?.[level] !== "function"))
    throw new InvalidArgumentError("logger", logger, `an object with the methods ${LEVELS.join(", ")}`);
  return {
    node,
    connect,
    store,
    path,
    name: options.name ?? defaultName(path),
    // `createPubSub` checks it.
    routing: options.routing,
    judgeOrigin: originCheck(options.origins),
    limits: checkLimits(options.limits),
    logger: safeLogger(logger),
  };
}

/** A hash, because names are shorter than paths and allow fewer characters. */
function defaultName(path: string): string {
  if (path === DEFAULT_PATH) return "channels";
  return `channels-${createHash("sha256").update(path).digest("hex").slice(0, 12)}`;
}
