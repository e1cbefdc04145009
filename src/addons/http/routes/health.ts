import { type OpenAPIHono, z } from "@hono/zod-openapi";
import type { Registry } from "prom-client";
import type { ServiceEnv, ServiceParts } from "../context.ts";
import { rawEndpoint } from "./endpoint.ts";

const check = z.object({ name: z.string(), ok: z.boolean(), detail: z.string() });

const livez = rawEndpoint({
  method: "get",
  path: "/livez",
  tag: "health",
  summary: "Whether the server responds",
  request: {},
  status: 200,
  returns: "It responds",
  body: z.object({ ok: z.literal(true) }),
});

const readyz = rawEndpoint({
  method: "get",
  path: "/readyz",
  tag: "health",
  summary: "Whether the node is ready for work",
  description: "If it is not ready, the status is 503, and `checks` say why.",
  request: {},
  status: 200,
  returns: "It is ready",
  body: z.object({ ready: z.boolean(), checks: z.array(check) }),
});

const metrics = rawEndpoint({
  method: "get",
  path: "/metrics",
  tag: "health",
  summary: "Metrics for Prometheus",
  request: {},
  status: 200,
  returns: "Metrics in the text format of Prometheus",
  media: "text/plain",
  body: z.string(),
});

/** Adds `/livez` and `/readyz`, which need no token, and `/metrics`, which needs read permission. */
export function addHealthRoutes(
  app: OpenAPIHono<ServiceEnv>,
  { readiness }: ServiceParts,
  registry: Registry,
): void {
  app.openapi(livez, (c) => c.json({ ok: true }));
  app.openapi(readyz, async (c) => {
    const health = await readiness.status();
    return c.json(health, health.ready ? 200 : 503);
  });
  app.openapi(metrics, async (c) =>
    c.body(await registry.metrics(), 200, { "content-type": registry.contentType }),
  );
}
