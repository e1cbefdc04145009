import { pipeline } from "node:stream/promises";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { type OpenAPIHono, z } from "@hono/zod-openapi";
import type { Context } from "hono";
import { quote } from "../../kernel/quote.ts";
import { keyOfInput } from "../../objects/shards.ts";
import { jsonOfState } from "../../objects/states/line.ts";
import type { ServiceEnv, ServiceParts } from "../context.ts";
import { ServiceError } from "../problem.ts";
import * as schemas from "../schemas.ts";
import { endpoint, rawEndpoint } from "./endpoint.ts";

const JSON_LINES = "application/x-ndjson";
const IMPORT_PATH = "/v1/states-import/";

const ofType = z.object({ type: z.string().openapi({ example: "list" }) });
const ofKey = ofType.extend({
  key: z.string().openapi({ description: "A string, or a JSON array of strings", example: "home" }),
});

const listStates = rawEndpoint({
  method: "get",
  path: "/v1/states/{type}",
  operationId: "getStates",
  tag: "states",
  summary: "List the keys that have a state",
  request: { params: ofType, query: schemas.pageQuery.omit({ scope: true }) },
  status: 200,
  returns: "A page, in no particular order. It may be short or empty although it has `next`",
  body: z.object({
    keys: z.array(schemas.keySchema),
    next: z.string().optional(),
    unreadable: z.array(z.string()).optional(),
  }),
});

const showState = rawEndpoint({
  method: "get",
  path: "/v1/states/{type}/{key}",
  tag: "states",
  summary: "Show the saved state of an object, without starting it",
  request: { params: ofKey },
  status: 200,
  returns: "The state, in the JSON form of an export",
  body: z.object({
    key: schemas.keySchema,
    version: z.number(),
    alarmMs: z.number().optional(),
    state: z.unknown(),
  }),
});

const deleteState = endpoint({
  method: "delete",
  path: "/v1/states/{type}/{key}",
  tag: "states",
  summary: "Delete the state and alarm of an object",
  request: { params: ofKey },
  status: 200,
  returns: "Whether the object had a state",
  body: z.object({ deleted: z.boolean() }),
});

const exportStates = rawEndpoint({
  method: "get",
  path: "/v1/states-export/{type}",
  tag: "states",
  summary: "Export all states of a type",
  request: { params: ofType, query: schemas.pageQuery.pick({ prefix: true }) },
  status: 200,
  returns: "JSON Lines. If the export fails after the first line, the connection is cut",
  body: z.string(),
  media: JSON_LINES,
});

const importStates = endpoint({
  method: "post",
  path: "/v1/states-import/{type}",
  tag: "states",
  summary: "Import states, after checking all lines",
  request: {
    params: ofType,
    query: z.object({ overwrite: z.enum(["true", "false"]).default("false") }),
    body: { required: true, content: { [JSON_LINES]: { schema: z.string() } } },
  },
  status: 200,
  returns: "How many states were saved, were there already, and were left alone for lack of `overwrite`",
  body: z.object({ imported: z.number(), unchanged: z.number(), skipped: z.number() }),
});

/** True for the request whose body is a stream of any size, which its route reads itself. */
export function isStateImport({ method, path }: { readonly method: string; readonly path: string }): boolean {
  return method === "POST" && path.startsWith(IMPORT_PATH);
}

/** Adds the routes of `node.states()`. `requiredScope` reserves them for admins. */
export function addStateRoutes(app: OpenAPIHono<ServiceEnv>, parts: ServiceParts): void {
  const { node } = parts;
  app.openapi(listStates, async (c) => {
    const { after, limit, prefix } = c.req.valid("query");
    const options = { after: after || undefined, limit, prefix, signal: c.req.raw.signal };
    return c.json(await node.states(c.req.valid("param").type).list(options), 200);
  });
  app.openapi(showState, async (c) => {
    const { key, type } = c.req.valid("param");
    const saved = await node.states(type).get(keyOfInput(key), { signal: c.req.raw.signal });
    if (saved === undefined)
      throw new ServiceError("NOT_FOUND", `The object ${type}(${quote(keyOfInput(key))}) has no state.`);
    return c.json(jsonOfState(saved) as object, 200);
  });
  app.openapi(deleteState, async (c) => {
    const { key, type } = c.req.valid("param");
    return c.json({ deleted: await node.states(type).delete(keyOfInput(key)) }, 200);
  });
  app.openapi(exportStates, (c) => {
    const options = { prefix: c.req.valid("query").prefix, signal: c.req.raw.signal };
    return sendLines(c, parts, node.states(c.req.valid("param").type).export(options));
  });
  app.openapi(importStates, async (c) => {
    const coding = c.req.header("content-encoding") ?? "identity";
    if (coding !== "identity")
      throw new ServiceError(
        "UNSUPPORTED_MEDIA_TYPE",
        `content-encoding is ${quote(coding)}. Send plain JSON Lines.`,
      );
    const options = { overwrite: c.req.valid("query").overwrite === "true", signal: c.req.raw.signal };
    return c.json(await node.states(c.req.valid("param").type).import(c.env.incoming, options), 200);
  });
}

async function sendLines(
  c: Context<ServiceEnv>,
  { logger }: ServiceParts,
  lines: AsyncGenerator<string, void, undefined>,
): Promise<Response> {
  // Up to the first line, an error can still become a problem response.
  const first = await lines.next();
  c.header("content-type", JSON_LINES);
  const empty = c.body(null, 200);
  if (first.done === true || c.env.incoming.method === "HEAD") return empty;
  const { outgoing } = c.env;
  outgoing.writeHead(200, Object.fromEntries(empty.headers));
  outgoing.write(first.value);
  const logged = async function* (): AsyncGenerator<string> {
    try {
      yield* lines;
    } catch (error) {
      // The client only sees that the connection is cut.
      if (!outgoing.destroyed) logger.warn({ error, path: c.req.path }, "An export of states failed.");
      throw error;
    }
  };
  await pipeline(logged, outgoing).catch(() => undefined);
  return RESPONSE_ALREADY_SENT;
}
