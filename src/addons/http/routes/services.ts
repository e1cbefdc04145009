import { z } from "@hono/zod-openapi";
import { servicesOf } from "../../../api/inside.ts";
import { ServiceError } from "../../web/problem.ts";
import type { App, ServiceParts } from "../context.ts";
import { serviceView } from "../reports.ts";
import { endpoint } from "./endpoint.ts";

const listServices = endpoint({
  method: "get",
  path: "/v1/services",
  tag: "services",
  summary: "List the services, with their instances and the calls, errors and latency of each method",
  returns: "The services that have an instance, in order",
  body: z.object({ items: z.array(serviceView).readonly() }),
});

const showService = endpoint({
  method: "get",
  path: "/v1/services/{service}",
  tag: "services",
  summary: "Show one service, with its instances and the calls, errors and latency of each method",
  request: { params: z.object({ service: z.string().min(1).openapi({ example: "pricing" }) }) },
  returns: "The service",
  body: serviceView,
});

/** Adds the routes that show the cluster's services. */
export function addServiceRoutes(app: App, { node, operations }: ServiceParts): void {
  app.openapi(listServices, async (c) => c.json({ items: await operations.services() }, 200));
  app.openapi(showService, async (c) => {
    const { service } = c.req.valid("param");
    const [view] = await operations.withWaitLimit(() => servicesOf(node, service));
    if (view !== undefined) return c.json(view, 200);
    throw new ServiceError("NOT_FOUND", `No node serves ${JSON.stringify(service)}.`);
  });
}
