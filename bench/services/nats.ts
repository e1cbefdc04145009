import { connect, JSONCodec } from "nats";
import { until } from "../measuring/arrivals.ts";
import { type Answer, answer, QUESTION, type Question, type System } from "./system.ts";

const SUBJECT = "bench.services.read";
/** The default timeout of Rollcall's calls. */
const TIMEOUT_MS = 5_000;

const json = JSONCodec();

export const natsServices: System = {
  async serve({ url }, { delayMs }) {
    const connection = await connect({ servers: url, noAsyncTraces: true });
    const service = await connection.services.add({ name: "echo", version: "1.0.0" });
    let running = 0;
    service.addEndpoint("read", {
      subject: SUBJECT,
      async handler(_error, message) {
        running += 1;
        const result = answer(message.json<Question>(), delayMs);
        message.respond(json.encode(result instanceof Promise ? await result : result));
        running -= 1;
      },
    });
    await connection.flush();
    return {
      async [Symbol.asyncDispose]() {
        // stop() drains the subscriptions, but does not wait for asynchronous handlers.
        await service.stop();
        await until(() => running === 0);
        await connection.drain();
      },
    };
  },
  // The server knows the instances, and each of them has flushed its subscription before a round begins.
  async connect({ url }) {
    const connection = await connect({ servers: url, noAsyncTraces: true });
    return {
      read: async () =>
        (await connection.request(SUBJECT, json.encode(QUESTION), { timeout: TIMEOUT_MS })).json<Answer>(),
      [Symbol.asyncDispose]: () => connection.close(),
    };
  },
};
