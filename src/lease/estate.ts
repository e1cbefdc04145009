import { MalformedError } from "../kernel/malformed.ts";
import { pack, unpack } from "../kernel/msgpack.ts";
import { finite, list, text, whole } from "./jetstream/fields.ts";
import { queueFields, readQueue, readVote, voteFields } from "./jetstream/snapshot.ts";
import type { DataDump } from "./memory/data.ts";
import type { SessionId } from "./requests.ts";

/** The lease state that the host of the embedded bus hands over to the next host. */
interface Estate {
  /** How long there has continuously been a host that knew all leases. */
  readonly upMs: number;
  readonly clusters: readonly (readonly [string, DataDump])[];
}

export function writeEstate({ clusters, upMs }: Estate): Uint8Array {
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
export function readEstate(data: Uint8Array): Estate | undefined {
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
    floor: whole(floor),
    maxToken: whole(maxToken),
    seenMs: finite(seenMs),
    sweepAt: whole(sweepAt),
    sessions: list(sessions).map((session) => {
      const [id, connection, expiresMs] = list(session);
      return [text(id) as SessionId, whole(connection), finite(expiresMs)] as const;
    }),
    votes: list(votes).map(readVote),
    queues: list(queues).map(readQueue),
  };
  return [text(cluster), dump];
}
