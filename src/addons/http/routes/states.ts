import type { ServerResponse } from "node:http";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { z } from "@hono/zod-openapi";
import type { Context } from "hono";
import { EMPTY_INPUT, isEmptyImport, keyOfInput } from "../../../api/inside.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import { ServiceError } from "../../web/problem.ts";
import type { App, ServiceEnv, ServiceParts } from "../context.ts";
import { cutConnection, markEndedByClose } from "../cut-connection.ts";
import * as schemas from "../schemas.ts";
import { endpoint, rawEndpoint } from "./endpoint.ts";

const JSON_LINES = "application/x-ndjson";
const IMPORT_PATH = "/v1/states-import/";
/** A long line is written in slices, so that it is not copied whole. */
const SLICE_CHARS = 1_048_576;
const LINE_END = "}\n";
/** More than a socket's send buffer (4 MiB at most, by Linux's default) and a proxy's read buffer hold together. */
const PADDING_CHARS = 8 * 1_048_576;

const flag = z.enum(["true", "false"]).default("false");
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
  returns: "The line of an export",
  body: z.object({
    key: schemas.keySchema,
    version: z.number(),
    alarmMs: z.number().optional(),
    state: z.unknown(),
    answers: z.string().optional(),
    type: z.string(),
  }),
});

const deleteState = endpoint({
  method: "delete",
  path: "/v1/states/{type}/{key}",
  tag: "states",
  summary: "Delete the state and alarm of an object",
  request: { params: ofKey },
  returns: "Whether the object had a state",
  body: z.object({ deleted: z.boolean() }),
});

const exportStates = rawEndpoint({
  method: "get",
  path: "/v1/states-export/{type}",
  tag: "states",
  summary: "Export all states of a type",
  request: { params: ofType, query: schemas.pageQuery.pick({ prefix: true }) },
  returns:
    "JSON Lines. If the export fails after the first line, the connection is cut in the middle of a line",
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
    query: z.object({
      overwrite: flag,
      anyType: flag,
      inputBytes: z.coerce.number().int().min(1).optional(),
    }),
    body: { required: true, content: { [JSON_LINES]: { schema: z.string() } } },
  },
  returns: "How many states were saved, were there already, and were left alone for lack of `overwrite`",
  body: z.object({
    imported: z.number(),
    unchanged: z.number(),
    skipped: z.number(),
    warning: z.string().optional(),
  }),
});

/** True for the request whose body is a stream of any size, which its route reads itself. */
export function isStateImport({ method, path }: { readonly method: string; readonly path: string }): boolean {
  return method === "POST" && path.startsWith(IMPORT_PATH);
}

/** Adds the routes of `node.states()`. `requiredScope` reserves them for admins. */
export function addStateRoutes(app: App, parts: ServiceParts): void {
  const { node } = parts;
  app.openapi(listStates, async (c) => {
    const { after, limit, prefix } = c.req.valid("query");
    const options = { after: after || undefined, limit, prefix, signal: c.req.raw.signal };
    return c.json(await node.states(c.req.valid("param").type).list(options), 200);
  });
  app.openapi(showState, async (c) => {
    const { key, type } = c.req.valid("param");
    const { value: line } = await node
      .states(type)
      .export({ key: keyOfInput(key), signal: c.req.raw.signal })
      .next();
    if (line === undefined)
      throw new ServiceError("NOT_FOUND", `The object ${type}(${quote(keyOfInput(key))}) has no state.`);
    return c.body(Buffer.from(line, "latin1"), 200, { "content-type": "application/json" });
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
    const { anyType, inputBytes, overwrite } = c.req.valid("query");
    // Node.js would close the connection if the import stopped reading, and the client would not learn why.
    const body = c.env.incoming.iterator({ destroyOnReturn: false });
    const result = await node.states(c.req.valid("param").type).import(body, {
      overwrite: overwrite === "true",
      anyType: anyType === "true",
      inputBytes,
      signal: c.req.raw.signal,
    });
    return c.json({ ...result, ...(isEmptyImport(result) && { warning: EMPTY_INPUT }) }, 200);
  });
}

/**
 * Sends an export. A proxy may turn a cut connection into an ordinary end, and so does HTTP/1.0 when this process is killed. So
 * the end of each line is held back until the next one comes: what has arrived is valid JSON only if it is the whole export.
 */
async function sendLines(
  c: Context<ServiceEnv>,
  { logger }: ServiceParts,
  lines: AsyncGenerator<string, void, undefined>,
): Promise<Response> {
  // Up to the first line, an error can still become a problem response.
  const first = await lines.next();
  c.header("content-type", JSON_LINES);
  // Otherwise nginx keeps the newest bytes in a buffer, which it drops if the connection is reset.
  c.header("x-accel-buffering", "no");
  const empty = c.body(null, 200);
  if (first.done === true || c.env.incoming.method === "HEAD") return empty;
  const { outgoing } = c.env;
  outgoing.writeHead(200, Object.fromEntries(empty.headers));
  const { socket } = c.env.incoming;
  if (!outgoing.chunkedEncoding) markEndedByClose(socket);
  try {
    await write(outgoing, "", first.value.slice(0, -LINE_END.length));
    for await (const line of lines) {
      if (outgoing.destroyed) break;
      await write(outgoing, LINE_END, line.slice(0, -LINE_END.length));
    }
    outgoing.end(LINE_END);
  } catch (error) {
    if (outgoing.destroyed) return RESPONSE_ALREADY_SENT;
    logger.warn({ error, path: c.req.path }, "An export of states failed.");
    // The client gets the last state, and the start of a line that never ends. A reset drops what is still in buffers, which could
    // leave whole lines or nothing. So spaces follow, until those are all that it can drop.
    const padding = outgoing.chunkedEncoding ? "" : " ".repeat(PADDING_CHARS);
    outgoing.write(`${LINE_END}{${padding}`, "latin1", () => cutConnection(socket));
  }
  return RESPONSE_ALREADY_SENT;
}

/** Writes ASCII, with `start` in the same write as the first slice, and waits while the client is behind. */
async function write(outgoing: ServerResponse, start: string, text: string): Promise<void> {
  for (let at = 0; at < text.length && !outgoing.destroyed; at += SLICE_CHARS) {
    if (outgoing.write((at === 0 ? start : "") + text.slice(at, at + SLICE_CHARS), "latin1")) continue;
    await new Promise<void>((resolve) => {
      const go = (): void => {
        outgoing.off("drain", go).off("close", go);
        resolve();
      };
      outgoing.on("drain", go).on("close", go);
    });
  }
}
