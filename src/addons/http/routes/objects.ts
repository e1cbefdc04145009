import { z } from "@hono/zod-openapi";
import { callsOfType, familiesOf, singletonsOf } from "../../../api/inside.ts";
import { ServiceError } from "../../web/problem.ts";
import type { App, ServiceParts } from "../context.ts";
import { typeCalls } from "../reports.ts";
import * as schemas from "../schemas.ts";
import { endpoint } from "./endpoint.ts";

const listObjects = endpoint({
  method: "get",
  path: "/v1/objects",
  tag: "objects",
  summary: "List the object types, and the nodes that host them",
  returns: "The types, in order",
  body: z.object({ items: z.array(schemas.objectTypeView).readonly() }),
});

const showCalls = endpoint({
  method: "get",
  path: "/v1/objects/{type}/calls",
  tag: "objects",
  summary: "Show the calls, errors and latency of each method of an object type, summed over its hosts",
  request: { params: z.object({ type: z.string().min(1).openapi({ example: "list" }) }) },
  returns: "The methods, slowest first",
  body: typeCalls,
});

const listSingletons = endpoint({
  method: "get",
  path: "/v1/singletons",
  tag: "objects",
  summary: "List the singletons, and the nodes that run them or stand by",
  returns: "The singletons, in order. A family's jobs are only counted, in `families`",
  body: z.object({ items: z.array(schemas.singletonView).readonly(), families: schemas.familyViews }),
});

/** Adds the routes that list object types and singletons, with the nodes that run them. */
export function addObjectRoutes(app: App, { access, internals, node, operations }: ServiceParts): void {
  app.openapi(listObjects, async (c) => {
    const types = await operations.objectTypes();
    if (access.isAdminOrOpen(c.req.header("authorization"))) return c.json({ items: types }, 200);
    const items = types.map((view) => ({
      ...view,
      hosts: view.hosts.map((host) => internals.withoutRoomKeys(view.type, host)),
    }));
    return c.json({ items }, 200);
  });
  app.openapi(showCalls, async (c) => {
    const { type } = c.req.valid("param");
    const calls = await operations.withWaitLimit(() => callsOfType(node, type));
    if (calls !== undefined) return c.json(calls, 200);
    throw new ServiceError("NOT_FOUND", `No node hosts objects of type ${JSON.stringify(type)}.`);
  });
  app.openapi(listSingletons, (c) => c.json({ items: singletonsOf(node), families: familiesOf(node) }, 200));
}
