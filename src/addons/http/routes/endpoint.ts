import { createRoute, type RouteConfig, type z } from "@hono/zod-openapi";
import { requiredScope } from "../access.ts";
import { problemView } from "../schemas.ts";

type Method = "get" | "put" | "post" | "delete";

interface Endpoint<
  M extends Method,
  P extends string,
  R extends object,
  S extends number = number,
  B extends z.ZodType = z.ZodType,
> {
  readonly method: M;
  readonly path: P;
  /** Default: derived from the method and path. */
  readonly operationId?: string;
  readonly tag: string;
  readonly summary: string;
  readonly description?: string;
  /** Schemas of the path parameters, query and body, if there are any. */
  readonly request?: R;
  /** The status of the success response. Default: 200. */
  readonly status?: S;
  /** The description of the success response. */
  readonly returns: string;
  readonly body: B;
  /** The media type of the response. Default: JSON. */
  readonly media?: string;
  /** Other media types of the success response. */
  readonly otherMedia?: Readonly<Record<string, { readonly schema: z.ZodType }>>;
  /** Other responses that are not problems. */
  readonly otherStatuses?: RouteConfig["responses"];
}

/** Defines a route and its OpenAPI description. Every route reports errors as problem responses. */
export function endpoint<
  const M extends Method,
  const P extends string,
  R extends object,
  B extends z.ZodType,
  const S extends number = 200,
>(spec: Endpoint<M, P, R, S, B>) {
  return createRoute({
    ...baseRoute(spec),
    responses: responsesOf(spec) as {
      [status in S]: { description: string; content: { "application/json": { schema: B } } };
    },
  });
}

/** Defines a route whose handler writes the response itself. */
export function rawEndpoint<
  const M extends Method,
  const P extends string,
  R extends object,
  const S extends number = 200,
>(spec: Endpoint<M, P, R, S>) {
  return createRoute({
    ...baseRoute(spec),
    responses: responsesOf(spec) as { [status in S]: { description: string } },
  });
}

function baseRoute<M extends Method, P extends string, R extends object>(route: Endpoint<M, P, R>) {
  const { description, method, operationId, path, request = {} as R, summary, tag } = route;
  const spec = description === undefined ? {} : { description };
  const needs = requiredScope(method.toUpperCase(), path);
  return {
    method,
    path,
    operationId: operationId ?? operationIdOf(method, path),
    tags: [tag],
    summary,
    ...spec,
    security: needs === undefined ? [] : [{ bearer: [needs] }],
    request,
  };
}

/** Returns the OpenAPI `operationId`, such as `putSessionsNames`. Client generators use it as the function name. */
function operationIdOf(method: string, path: string): string {
  const words = path.split(/[/-]/).filter((word) => word !== "v1" && !word.startsWith("{"));
  return method + words.map(capitalize).join("") + (path.endsWith("}") ? "One" : "");
}

function capitalize(word: string): string {
  return word.slice(0, 1).toUpperCase() + word.slice(1);
}

function responsesOf(spec: Endpoint<Method, string, object>): unknown {
  const { body, media = "application/json", otherMedia, otherStatuses, returns, status = 200 } = spec;
  return {
    [status]: { description: returns, content: { [media]: { schema: body }, ...otherMedia } },
    ...otherStatuses,
    default: {
      description: "A problem, as defined by RFC 9457",
      content: { "application/problem+json": { schema: problemView } },
    },
  };
}

export function jsonBody<S extends z.ZodType>(schema: S, required = true) {
  return { required, content: { "application/json": { schema } } };
}
