// Bottleneck: a plain NATS request and a whole local service call, which copies the input and the result. The bridge also
// checks that the JSON loses no data.
import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";
import { defineService } from "../../src/index.ts";
import type { Benchmark, Contestant, Part, Place } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";
import { measureCost } from "../measuring/cost.ts";
import { natsServices } from "../services/nats.ts";
import { type Answer, answer, QUESTION, type Question } from "../services/system.ts";

const IN_FLIGHT = 64;
const TIMEOUT_MS = 5_000;
const ROUND_ENDED = "bench.bridge.ended";
/** Its member's metadata is the URL of the HTTP API. */
const HTTP_GROUP = "http-servers";
const NO_RATE_LIMIT = { requestsPerSecond: 1_000_000, requestBurst: 1_000_000 };

const echoService = (name: string) =>
  defineService(name, { reads: { read: (_context, question: Question) => answer(question, 0) } });

function caller({ connection }: Place, call: () => Promise<Answer>): Part {
  return {
    async prepare() {},
    async send({ items }) {
      await sendInLanes(items, IN_FLIGHT, async () => {
        const reply = await call();
        if (reply.text !== QUESTION.text) throw new Error(`a call returned ${JSON.stringify(reply)}`);
      });
      connection.publish(ROUND_ENDED);
    },
    async arrived() {},
    async clear() {},
  };
}

/** Reports the processor time of the serving process. The caller stands for a program in another language, and does not count. */
function server({ connection }: Place): Part {
  let ended: Promise<unknown> | undefined;
  return {
    async prepare() {
      ended = new Promise((callback) => connection.subscribe(ROUND_ENDED, { max: 1, callback }));
      await connection.flush();
    },
    async send() {},
    async arrived({ items }) {
      const stop = measureCost(false);
      await ended;
      return { figure: stop().cpuMicroseconds / items };
    },
    async clear() {},
  };
}

const bridge: Contestant = {
  name: "rollcall",
  does: "request() of JSON to a service's read that rollcall/nats exposes, on the node of its instance",
  async open(place) {
    const { connection, index, keep, node } = place;
    if (index === 0)
      return caller(place, async () => {
        const reply = await connection.request("bridged.read", JSON.stringify(QUESTION), {
          timeout: TIMEOUT_MS,
        });
        return reply.json<Answer>();
      });
    const { createBridge } = await import("../../src/nats.ts");
    const Echo = echoService("bridged");
    keep(await node.serve(Echo));
    keep(await createBridge(node, { connection }).expose(Echo, { methods: ["read"] }));
    return server(place);
  },
};

const plain: Contestant = {
  name: "NATS services",
  does: "the same request() to an endpoint of the NATS client's services API",
  async open(place) {
    const { index, keep, node, url } = place;
    const host = { url, node: async () => node };
    if (index === 0) return caller(place, keep(await natsServices.connect(host, 1)).read);
    keep(await natsServices.serve(host, { delayMs: 0, isVictim: false }));
    return server(place);
  },
};

const http: Contestant = {
  name: "HTTP API",
  does: `POST /v1/call to the node of the instance, on ${IN_FLIGHT} connections with keep-alive, without tokens or a rate limit`,
  async open(place) {
    const { index, keep, node } = place;
    if (index === 0) {
      await until(() => node.groups.count(HTTP_GROUP) > 0);
      const url = new URL("/v1/call", String(node.groups.members(HTTP_GROUP)[0]?.meta));
      const agent = new Agent({ keepAlive: true });
      keep({ [Symbol.asyncDispose]: async () => agent.destroy() });
      return caller(place, () => callOverHttp(url, agent));
    }
    const { startService } = await import("../../src/http.ts");
    keep(await node.serve(echoService("posted")));
    const { url } = keep(await startService(node, { port: 0, tokens: false, limits: NO_RATE_LIMIT }));
    node.groups.join(HTTP_GROUP, node.spawn(), { meta: url });
    return server(place);
  },
};

async function callOverHttp(url: URL, agent: Agent): Promise<Answer> {
  const sent = request(url, { agent, method: "POST", headers: { "content-type": "application/json" } });
  sent.end(JSON.stringify({ to: { service: "posted" }, message: { call: "read", args: [QUESTION] } }));
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  if (response.statusCode !== 200) throw new Error(`a call had the status ${response.statusCode}`);
  return ((await json(response)) as { result: Answer }).result;
}

export const bridgeCalls: Benchmark = {
  name: "bridge-calls",
  what: `calls from outside the cluster to one instance, ${IN_FLIGHT} at a time. The figure is the processor time of the process that serves them, user and system. The caller and nats-server do not count`,
  unit: "µs of processor time per call",
  better: "less",
  items: { full: 30_000, quick: 20 },
  places: 2,
  family: "services",
  ours: bridge,
  references: [plain, http],
};
