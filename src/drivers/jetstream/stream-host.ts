import type { NatsConnection, StreamInfo } from "nats";
import { z } from "zod";
import { CONNECTIONS_SUBJECT, parseJson } from "../../clients/nats/system-messages.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { createdIn, runOf } from "./stream.ts";
import { repliesTo } from "./stream-probe.ts";

/** The server that stores a stream with one replica. */
export interface StreamHost {
  /** Identifies the server's process. */
  readonly run: string;
  /** The process has had the stream for at least this long. Infinity if it has always had it. */
  readonly upMs: number;
  /** True if the stream is known to be older than the process. */
  readonly hasRestarted: boolean;
  readonly hasReaders: boolean;
}

const connectionsSchema = z.object({
  server: z.object({ name: z.string(), id: z.string() }),
  data: z.object({ now: z.string(), connections: z.array(z.object({ start: z.string() })).nullish() }),
});

/** @param unknownRun a unique string, for a server that does not identify itself. It may have restarted at any time. */
export async function describeHost(
  client: NatsConnection,
  { cluster, config, state }: StreamInfo,
  unknownRun: string,
  clock: Clock,
): Promise<StreamHost> {
  const { server_id: ownId = "", server_name: ownName = "" } = client.info ?? {};
  const name = cluster?.leader ?? ownName;
  const firstRun = createdIn(config);
  const host = {
    run: name === ownName ? runOf(ownId) : unknownRun,
    upMs: 0,
    hasRestarted: firstRun !== undefined,
    hasReaders: state.consumer_count > 0,
  };
  if (firstRun === host.run) return { ...host, upMs: Number.POSITIVE_INFINITY, hasRestarted: false };
  // Connections are listed oldest first, and none is older than the process. Servers with a longer name reply too.
  const query = JSON.stringify({ server_name: name, limit: 1 });
  for await (const reply of repliesTo(client, CONNECTIONS_SUBJECT, query, clock)) {
    const { data, server } = connectionsSchema.safeParse(parseJson(reply.data)).data ?? {};
    if (data === undefined || server?.name !== name) continue;
    const upMs = Date.parse(data.now) - Date.parse(data.connections?.[0]?.start ?? data.now);
    return { ...host, run: runOf(server.id), upMs: upMs || 0 };
  }
  return host;
}
