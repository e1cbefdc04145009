import type { Place } from "../contest.ts";

export type Source = (count: number) => AsyncIterable<unknown>;

/** Starts a stream of that many items in the producer's process, and returns its reader. */
export type OpenStream = (count: number) => Promise<AsyncIterable<unknown>>;

/** One way to move a stream from one process to another. */
export interface StreamSystem {
  produce(place: Place, source: Source): Promise<void>;
  connect(place: Place): Promise<OpenStream>;
}

/** Answers `ask` with plain NATS, which costs every system the same. */
export async function answer(
  { connection }: Place,
  subject: string,
  reply: (text: string) => Promise<string>,
): Promise<void> {
  connection.subscribe(subject, {
    callback: (_error, message) => void reply(message.string()).then((text) => message.respond(text)),
  });
  await connection.flush();
}

export async function ask({ connection }: Place, subject: string, text = ""): Promise<string> {
  return (await connection.request(subject, text, { timeout: 30_000 })).string();
}
