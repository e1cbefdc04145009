import type { DataDump } from "../memory/data.ts";
import type { QueueDump } from "../memory/queue.ts";
import type { SessionId, Vote } from "../requests.ts";
import { bytes, finite, integer, list, text } from "./fields.ts";

/** @param readExpiry reads when a session expires. A snapshot does not store that */
export function readData(fields: readonly unknown[], readExpiry: (field: unknown) => number): DataDump {
  const [configuration, floor, maxToken, seenMs, sweepAt, sessions, votes, queues] = fields;
  return {
    configuration: configuration === null ? undefined : text(configuration),
    floor: integer(floor),
    maxToken: integer(maxToken),
    seenMs: finite(seenMs),
    sweepAt: integer(sweepAt),
    sessions: list(sessions).map((session) => {
      const [id, connection, expiresMs] = list(session);
      return [text(id) as SessionId, integer(connection), readExpiry(expiresMs)] as const;
    }),
    votes: list(votes).map(readVote),
    queues: list(queues).map(readQueue),
  };
}

export function voteFields([name, { claim, session, token, value }]: readonly [string, Vote]): unknown[] {
  return [name, session, claim, token, value];
}

function readVote(item: unknown): readonly [string, Vote] {
  const [name, session, claim, token, value] = list(item);
  const vote = {
    session: text(session) as SessionId,
    claim: integer(claim),
    token: integer(token),
    value: bytes(value),
  };
  return [text(name), vote];
}

export function queueFields([name, { reservation, waiters }]: readonly [string, QueueDump]): unknown[] {
  const waiterRows = waiters.map(({ claim, session, ticket }) => [session, claim, ticket]);
  return [name, reservation?.index ?? null, reservation?.untilMs ?? null, waiterRows];
}

function readQueue(item: unknown): readonly [string, QueueDump] {
  const [name, index, untilMs, waiters] = list(item);
  const reservation = index === null ? undefined : { index: integer(index), untilMs: finite(untilMs) };
  const read = list(waiters).map((waiter) => {
    const [session, claim, ticket] = list(waiter);
    return { session: text(session) as SessionId, claim: integer(claim), ticket: integer(ticket) };
  });
  return [text(name), { reservation, waiters: read }];
}
