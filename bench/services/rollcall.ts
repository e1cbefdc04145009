import { defineService, type ServiceAround } from "../../src/index.ts";
import { until } from "../measuring/arrivals.ts";
import { type Answer, answer, checkUser, QUESTION, type Question, type System, values } from "./system.ts";

const SERVICE = "echo";
const GROUP = "echoes";
/** The default of a service's instance. */
const CONCURRENCY = 1_000;

function echoService(delayMs: number) {
  return defineService(SERVICE, {
    reads: { read: (_context, question: Question) => answer(question, delayMs) },
    streams: { values: (_context, count: number) => values(count) },
  });
}

const around: ServiceAround = (context, _call, next) => {
  checkUser(context.meta);
  return next();
};

export const services: System = {
  serve: async (host, { checksUser, delayMs }) =>
    (await host.node()).serve(echoService(delayMs), checksUser ? { around } : {}),
  async connect(host, instances) {
    const node = await host.node();
    await until(() => node.groups.count(`services:${SERVICE}`) >= instances);
    const Echo = echoService(0);
    const echo = node.service(Echo);
    return {
      read: () => echo.read(QUESTION),
      readAs: (meta) => node.service(Echo, { meta }).read(QUESTION),
      stream: async (count) => echo.values(count),
      async [Symbol.asyncDispose]() {},
    };
  },
};

export const pickAndCall: System = {
  async serve(host, { delayMs }) {
    const node = await host.node();
    const member = node.spawn((question) => answer(question as Question, delayMs), {
      concurrency: CONCURRENCY,
    });
    node.groups.join(GROUP, member);
    return { [Symbol.asyncDispose]: async () => member.exit() };
  },
  async connect(host, instances) {
    const node = await host.node();
    await until(() => node.groups.count(GROUP) >= instances);
    return {
      read() {
        const member = node.groups.pick(GROUP, "roundRobin");
        if (member === undefined) throw new Error(`the group ${GROUP} has no members`);
        return node.call(member.pid, QUESTION) as Promise<Answer>;
      },
      async [Symbol.asyncDispose]() {},
    };
  },
};
