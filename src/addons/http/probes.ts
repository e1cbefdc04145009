import type { ClusterNode } from "../../index.ts";
import { whenResolved } from "../../kernel/when-resolved.ts";
import { createMetrics } from "./metrics.ts";
import { type ProbeOptions, parseProbeOptions, parseServiceOptions } from "./options.ts";
import { ProbeServer } from "./probe-server.ts";
import { checkNode, createParts } from "./service.ts";
import { WebSockets } from "./sessions/websocket.ts";

/** A port that serves only `/livez`, `/readyz` and `/metrics` for one node. */
export interface Probes extends AsyncDisposable {
  /** The base URL, such as `http://127.0.0.1:4790`. */
  readonly url: string;
  /** The port that it listens on. */
  readonly port: number;
  /** Reports "not ready" from now on. `node.drain()` does so too: call this earlier to give load balancers time to notice. */
  leave(): void;
  /** Closes the port. It also closes by itself when the node has stopped. Idempotent. */
  close(): Promise<void>;
}

/**
 * Serves a node's health probes and Prometheus metrics, without the API of `startService`. Clients need no token.
 *
 * @throws InvalidArgumentError for invalid options; any error from `listen`, such as for a port that is in use
 */
export async function startProbes(node: ClusterNode, options: ProbeOptions = {}): Promise<Probes> {
  checkNode(node);
  const { host, port, processMetrics, ...checks } = parseProbeOptions(options);
  // The service's parts count names, groups and their events. Without watchers, they need no log of changes.
  const settings = parseServiceOptions({ limits: { watchLog: 1 }, ...checks });
  const parts = await createParts(node, settings, options.logger);
  const { logger, readiness, tableFeeds } = parts;
  const metrics = createMetrics(parts, new WebSockets(parts), processMetrics);
  for (const { name } of metrics.getMetricsAsArray())
    if (name.startsWith("rollcall_http_")) metrics.removeSingleMetric(name);
  const server = new ProbeServer({ host, port }, readiness, metrics, logger);
  let closing: Promise<void> | undefined;
  let unwatchNode: (() => void) | undefined;
  const close = (): Promise<void> => {
    if (closing === undefined) {
      unwatchNode?.();
      tableFeeds.stop();
      readiness.end();
      closing = server.close();
    }
    return closing;
  };
  try {
    await server.listen();
  } catch (error) {
    await close();
    throw error;
  }
  // An open port would keep the program running, and let a node that has stopped pass its liveness probe.
  unwatchNode = whenResolved(node.closed, close);
  const leave = (): void => readiness.leave();
  return { url: server.url, port: server.port, leave, close, [Symbol.asyncDispose]: close };
}
