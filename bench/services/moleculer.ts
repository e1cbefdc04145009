import { Readable } from "node:stream";
import Moleculer from "moleculer";
import { until } from "../measuring/arrivals.ts";
import { type Answer, answer, checkUser, QUESTION, type Question, type System, values } from "./system.ts";

function createBroker(url: string, options: Moleculer.BrokerOptions = {}): Moleculer.ServiceBroker {
  return new Moleculer.ServiceBroker({
    transporter: { type: "NATS", options: { url } },
    retryPolicy: { enabled: true },
    logger: false,
    // The victim's program calls stop() on SIGTERM, as the broker's own handler would.
    skipProcessEventRegistration: true,
    ...options,
  });
}

const userCheck = {
  localAction: (next: (context: Moleculer.Context) => unknown) => (context: Moleculer.Context) => {
    checkUser(context.meta);
    return next(context);
  },
};

export const moleculer: System = {
  async serve({ url }, { checksUser, delayMs, isVictim }) {
    // With tracking, stop() waits for running calls. It costs time in each call, so only the victim has it.
    const broker = createBroker(url, {
      tracking: { enabled: isVictim },
      middlewares: checksUser ? [userCheck] : [],
    });
    broker.createService({
      name: "echo",
      actions: {
        read: ({ params }: Moleculer.Context<Question>) => answer(params, delayMs),
        values: ({ params }: Moleculer.Context<{ count: number }>) => Readable.from(values(params.count)),
      },
    });
    await broker.start();
    return { [Symbol.asyncDispose]: () => broker.stop() };
  },
  async connect({ url }, instances) {
    const broker = createBroker(url);
    await broker.start();
    await until(() => broker.registry.getServiceList({ skipInternal: true }).length >= instances);
    return {
      read: () => broker.call<Answer, Question>("echo.read", QUESTION),
      readAs: (meta) => broker.call<Answer, Question>("echo.read", QUESTION, { meta }),
      stream: (count) => broker.call<Readable, { count: number }>("echo.values", { count }),
      [Symbol.asyncDispose]: () => broker.stop(),
    };
  },
};
