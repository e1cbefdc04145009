import { setTimeout as pause } from "node:timers/promises";
import { ErrorCode, type NatsError } from "nats";
import type { Place } from "../contest.ts";

const TIMEOUT_MS = 240_000;
const RETRY_MS = 10;

/** Answers the requests of other places. If `respond` fails, the worker ends, which fails the row. */
export function answer<Input>(
  { connection }: Place,
  subject: string,
  respond: (input: Input) => unknown,
): void {
  connection.subscribe(subject, {
    async callback(_error, message) {
      message.respond(JSON.stringify((await respond(message.json<Input>())) ?? null));
    },
  });
}

/** Waits until some place answers this subject. */
export async function ask<Output>(
  { connection }: Place,
  subject: string,
  input: unknown = null,
): Promise<Output> {
  for (;;) {
    try {
      return (
        await connection.request(subject, JSON.stringify(input), { timeout: TIMEOUT_MS })
      ).json<Output>();
    } catch (error) {
      if ((error as NatsError).code !== ErrorCode.NoResponders) throw error;
      await pause(RETRY_MS);
    }
  }
}
