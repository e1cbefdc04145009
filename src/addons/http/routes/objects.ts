import type { OpenAPIHono } from "@hono/zod-openapi";
import { z } from "@hono/zod-openapi";
import { HISTORY_TYPE_PREFIX } from "../../../kernel/internal.ts";
import type { ServiceEnv, ServiceParts } from "../context.ts";
import { typeCalls } from "../reports.ts";
import * as schemas from "../schemas.ts";
import { endpoint } from "./endpoint.ts";

const listObjects = endpoint({
  method: "get",
  path: "/v1/objects",
  tag: "objects",
  summary: "List the object types, and the nodes that host them",
  request: {},
  status: 200,
  returns: "The types, in order",
  body: z.object({ items: z.array(schemas.objectTypeView).readonly() }),
});

const showCalls = endpoint({
  method: "get",
  path: "/v1/objects/{type}/calls",
  tag: "objects",
  summary: "Show the calls, errors and latency of each method of an object type, summed over its hosts",
  request: { params: z.object({ type: z.string().min(1).openapi({ example: "list" }) }) },
  status: 200,
  returns: "The methods, slowest first",
  body: typeCalls,
});

const listSingletons = endpoint({
  method: "get",
  path: "/v1/singletons",
  tag: "objects",
  summary: "List the singletons, and the nodes that run them or stand by",
  request: {},
  status: 200,
  returns: "The singletons, in order",
  body: z.object({ items: z.array(schemas.singletonView).readonly() }),
});

/** The key of a channel's history is the name of its room, and the reason of a failure may repeat it. */
export function withoutRoomNames<T extends { readonly failing: readonly object[] }>(
  type: string,
  view: T,
): T {
  if (!type.startsWith(HISTORY_TYPE_PREFIX)) return view;
  const hidden = { key: "(hidden)", reason: "Details need an admin token." };
  return { ...view, failing: view.failing.map((failure) => ({ ...failure, ...hidden })) };
}

/** Adds the routes that list object types and singletons, with the nodes that run them. */
export function addObjectRoutes(app: OpenAPIHono<ServiceEnv>, { access, operations }: ServiceParts): void {
  app.openapi(listObjects, async (c) => {
    const types = await operations.objectTypes();
    if (access.isAdminOrOpen(c.req.header("authorization"))) return c.json({ items: types }, 200);
    const items = types.map((view) => ({
      ...view,
      hosts: view.hosts.map((host) => withoutRoomNames(view.type, host)),
    }));
    return c.json({ items }, 200);
  });
  app.openapi(showCalls, async (c) => c.json(await operations.callsOfType(c.req.valid("param").type), 200));
  app.openapi(listSingletons, (c) => c.json({ items: operations.singletons() }, 200));
}
