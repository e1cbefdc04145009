import { z } from "@hono/zod-openapi";
import type { Registry } from "prom-client";
import type { App, ServiceParts } from "../context.ts";
import { rawEndpoint } from "./endpoint.ts";

const check = z.object({ name: z.string(), ok: z.boolean(), detail: z.string() });
const health = z.object({ ready: z.boolean(), checks: z.array(check) });

const livez = rawEndpoint({
  method: "get",
  path: "/livez",
  tag: "health",
  summary: "Whether the server responds",
  returns: "It responds",
  body: z.object({ ok: z.literal(true) }),
});

const readyz = rawEndpoint({
  method: "get",
  path: "/readyz",
  tag: "health",
  summary: "Whether the node is ready for work",
  returns: "It is ready",
  body: health,
  otherStatuses: {
    503: {
      description: "It is not ready, and `checks` say why",
      content: { "application/json": { schema: health } },
    },
  },
});

const metrics = rawEndpoint({
  method: "get",
  path: "/metrics",
  tag: "health",
  summary: "Metrics for Prometheus",
  returns: "Metrics in the text format of Prometheus",
  media: "text/plain",
  body: z.string(),
});

/** Adds `/livez` and `/readyz`, which need no token, and `/metrics`, which needs read permission. */
export function addHealthRoutes(app: App, { readiness }: ServiceParts, registry: Registry): void {
  app.openapi(livez, (c) => c.json({ ok: true }));
  app.openapi(readyz, async (c) => {
    const status = await readiness.status();
    return c.json(status, status.ready ? 200 : 503);
  });
  app.openapi(metrics, async (c) =>
    c.body(await registry.metrics(), 200, { "content-type": registry.contentType }),
  );
}
