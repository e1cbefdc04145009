import { MalformedError } from "../kernel/malformed.ts";
import { pack, unpack } from "../kernel/msgpack.ts";
import { finite, integer, list, text } from "./codec/fields.ts";
import { queueFields, readQueue, readVote, voteFields } from "./codec/snapshot.ts";
import type { DataDump } from "./memory/data.ts";
import type { SessionId } from "./requests.ts";

/** The lease state that the host of the embedded bus hands over to the next host. */
interface LeaseHandover {
  /** How long there has continuously been a host that knew all leases. */
  readonly upMs: number;
  readonly clusters: readonly (readonly [string, DataDump])[];
}

export function encodeLeaseHandover({ clusters, upMs }: LeaseHandover): Uint8Array {
  return pack([
    upMs,
    clusters.map(
      ([cluster, { configuration, floor, maxToken, queues, seenMs, sessions, sweepAt, votes }]) => [
        ...[cluster, configuration ?? null, floor, maxToken, seenMs, sweepAt],
        ...[sessions, votes.map(voteFields), queues.map(queueFields)],
      ],
    ),
  ]);
}

/** @returns undefined if the data cannot be decoded, because another version wrote it */
export function decodeLeaseHandover(data: Uint8Array): LeaseHandover | undefined {
  try {
    const [upMs, clusters] = list(unpack(data));
    return { upMs: finite(upMs), clusters: list(clusters).map(readCluster) };
  } catch (error) {
    if (error instanceof MalformedError) return undefined;
    throw error;
  }
}

function readCluster(fields: unknown): readonly [string, DataDump] {
  const [cluster, configuration, floor, maxToken, seenMs, sweepAt, sessions, votes, queues] = list(fields);
  const dump = {
    configuration: configuration === null ? undefined : text(configuration),
    floor: integer(floor),
    maxToken: integer(maxToken),
    seenMs: finite(seenMs),
    sweepAt: integer(sweepAt),
    sessions: list(sessions).map((session) => {
      const [id, connection, expiresMs] = list(session);
      return [text(id) as SessionId, integer(connection), finite(expiresMs)] as const;
    }),
    votes: list(votes).map(readVote),
    queues: list(queues).map(readQueue),
  };
  return [text(cluster), dump];
}
