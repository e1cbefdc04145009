import { z } from "@hono/zod-openapi";
import type { App, ServiceParts } from "../context.ts";
import { MAX_WAIT_MS } from "../limits.ts";
import { integerParameter, list, strings } from "../schemas.ts";
import { endpoint } from "./endpoint.ts";

const integer = (min: number, max: number, description: string) =>
  integerParameter(min, max).optional().openapi({ description });
const number = z.number();
const optionalText = z.string().optional();
const inspected = {
  node: z.string(),
  kind: z.enum(["process", "listener", "singleton", "object", "service", "other"]),
  label: z.string().openapi({ description: "The function, singleton, object type or service" }),
  pid: optionalText,
  names: strings("Up to five names of the process").optional(),
  groups: strings("Up to five of its groups").optional(),
  topic: optionalText,
  watched: optionalText,
  key: z.union([z.string(), z.array(z.string()).readonly()]).optional(),
};
const callback = { ...inspected, ms: number, callback: z.string() };
const audience = { pubsub: optionalText, topic: optionalText, scope: optionalText, group: optionalText };

const inspect = endpoint({
  method: "get",
  path: "/v1/inspect",
  tag: "cluster",
  summary: "Find the fullest mailboxes, stuck callbacks, busiest processes and topics, and recent stalls",
  request: {
    query: z.object({
      node: z.string().min(1).optional().openapi({ description: "A name or id. Default: all nodes" }),
      limit: integer(1, 100, "The most rows in each list. Default: 10"),
      windowMs: integer(0, 10_000, "How long to measure. Default: 1,000"),
      timeoutMs: integer(1, MAX_WAIT_MS, "How long to wait after the window. Default: `limits.callMs`"),
    }),
  },
  returns: "The top rows of the nodes that answered, the largest first",
  body: z.object({
    nodes: list("The nodes asked", { id: z.string(), status: z.enum(["ok", "unsupported", "unanswered"]) }),
    mailboxes: list("The longest queues", { ...inspected, queued: number, bytes: number }),
    running: list("Unfinished callbacks, and their age", callback),
    busiest: list("Synchronous time within the window", { ...inspected, ms: number, runs: number }),
    counts: list("By node, kind and label. Other fields are an example", { ...inspected, count: number }),
    broadcasts: list("Messages within the window, by sender", {
      node: z.string(),
      ...audience,
      count: number,
    }),
    streams: list("The fullest streams", { ...inspected, readers: number, bytes: number }).optional(),
    failures: list("Callbacks that threw, with the class and code of the last error", {
      ...inspected,
      callback: z.string(),
      count: number,
      error: z.string(),
      code: optionalText,
      agoMs: number,
    }).optional(),
    stalls: list("Callbacks that blocked the event loop", { ...callback, agoMs: number }),
  }),
});

export function addInspectRoute(app: App, { node, operations }: ServiceParts): void {
  app.openapi(inspect, async (c) => {
    const options = { ...c.req.valid("query"), signal: c.req.raw.signal };
    return c.json(await operations.withWaitLimit(() => node.inspect(options)), 200);
  });
}
