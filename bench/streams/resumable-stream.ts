import { randomUUID } from "node:crypto";
import { ReadableStream } from "node:stream/web";
import type { Place } from "../contest.ts";
import { requirePeer } from "../peers.ts";
import { answer, ask, type StreamSystem } from "./system.ts";

const START = "resumable-stream.start";

interface Context {
  createNewResumableStream(id: string, make: () => ReadableStream): Promise<ReadableStream>;
  resumeExistingStream(id: string): Promise<ReadableStream | null | undefined>;
}

async function createContext({ redisUrls: [url], keep }: Place): Promise<Context> {
  const connect = async (): Promise<unknown> => {
    const client = await requirePeer("@redis/client").createClient({ url }).connect();
    keep({ [Symbol.asyncDispose]: () => client.close() });
    return client;
  };
  return requirePeer("resumable-stream/generic").createResumableStreamContext({
    waitUntil: null,
    publisher: await connect(),
    subscriber: await connect(),
  });
}

export const resumableStream: StreamSystem = {
  async produce(place, source) {
    const context = await createContext(place);
    await answer(place, START, async (count) => {
      const id = randomUUID();
      // The local copy stays unread. If it were cancelled, each token would cost an exception.
      await context.createNewResumableStream(id, () => ReadableStream.from(source(Number(count))));
      return id;
    });
  },
  async connect(place) {
    const context = await createContext(place);
    return async (count) => {
      const stream = await context.resumeExistingStream(await ask(place, START, String(count)));
      if (!stream) throw new Error("the stream ended before its reader came");
      return stream;
    };
  },
};
