import { type OpenAPIHono, z } from "@hono/zod-openapi";
import { withoutCommon } from "../../kernel/strict-object.ts";
import type { ServiceEnv, ServiceParts } from "../context.ts";
import * as schemas from "../schemas.ts";
import { endpoint, jsonBody } from "./endpoint.ts";

const inSession = z.object({ session: z.string() });
const ofName = inSession.extend({ name: schemas.nameSchema });
const ofGroup = inSession.extend({ group: schemas.nameSchema });
const nothing = z.object({});
const scoped = { query: schemas.scopeQuery };

const open = endpoint({
  method: "post",
  path: "/v1/sessions",
  tag: "sessions",
  summary: "Open a session: a process that registers, joins and receives for you",
  description: "It ends when it is closed, or when no request has used its id for `ttlMs`.",
  request: { body: jsonBody(schemas.openSession, false) },
  status: 201,
  says: "The session; `location` is its address",
  body: schemas.sessionView,
});

const show = endpoint({
  method: "get",
  path: "/v1/sessions/{session}",
  tag: "sessions",
  summary: "Show what a session holds. This also keeps it alive, as every request with its id does",
  request: { params: inSession },
  status: 200,
  says: "The session",
  body: schemas.sessionView,
});

const close = endpoint({
  method: "delete",
  path: "/v1/sessions/{session}",
  tag: "sessions",
  summary: "Close a session. It loses everything that it holds",
  request: { params: inSession },
  status: 200,
  says: "The session is closed",
  body: nothing,
});

const register = endpoint({
  method: "put",
  path: "/v1/sessions/{session}/names/{name}",
  tag: "sessions",
  summary: "Register an available name. In a network split, each side may have a holder",
  request: { params: ofName, ...scoped, body: jsonBody(schemas.register, false) },
  status: 201,
  says: "The session holds it",
  body: schemas.registrationView,
});

const unregister = endpoint({
  method: "delete",
  path: "/v1/sessions/{session}/names/{name}",
  tag: "sessions",
  summary: "Release a name",
  request: { params: ofName, ...scoped },
  status: 200,
  says: "The name is free",
  body: nothing,
});

const registerStrict = endpoint({
  method: "put",
  path: "/v1/sessions/{session}/strict-names/{name}",
  tag: "sessions",
  summary: "Register a strict name. It never has two holders, and needs a majority of the lease servers",
  description:
    "Pass the token on to whatever the name protects. If the lease is lost, the session gets the event `leaseLost`. `remainingMs` is how long the lease lasts without renewal.",
  request: { params: ofName, ...scoped, body: jsonBody(schemas.registerStrict, false) },
  status: 201,
  says: "The session holds it",
  body: schemas.grant,
});

const releaseStrict = endpoint({
  method: "delete",
  path: "/v1/sessions/{session}/strict-names/{name}",
  tag: "sessions",
  summary: "Release a strict name",
  request: { params: ofName, ...scoped },
  status: 200,
  says: "The session no longer holds the name",
  body: nothing,
});

const join = endpoint({
  method: "put",
  path: "/v1/sessions/{session}/groups/{group}",
  tag: "sessions",
  summary: "Join a group. A member that joins again only changes its metadata",
  request: { params: ofGroup, ...scoped, body: jsonBody(schemas.join, false) },
  status: 201,
  says: "The session is a member",
  body: nothing,
});

const leave = endpoint({
  method: "delete",
  path: "/v1/sessions/{session}/groups/{group}",
  tag: "sessions",
  summary: "Leave a group",
  request: { params: ofGroup, ...scoped },
  status: 200,
  says: "The session is not a member",
  body: nothing,
});

const monitor = endpoint({
  method: "post",
  path: "/v1/sessions/{session}/monitors",
  tag: "sessions",
  summary: "Monitor a process or node. When it dies, the session gets one event `down`",
  request: { params: inSession, body: jsonBody(schemas.monitor) },
  status: 201,
  says: "The monitor; `location` is its address",
  body: z.object({ monitor: z.string().openapi({ example: "m1" }) }),
});

const demonitor = endpoint({
  method: "delete",
  path: "/v1/sessions/{session}/monitors/{monitor}",
  tag: "sessions",
  summary: "End a monitor that has not fired yet",
  request: { params: inSession.extend({ monitor: z.string() }) },
  status: 200,
  says: "The monitor is ended",
  body: nothing,
});

const reply = endpoint({
  method: "post",
  path: "/v1/sessions/{session}/replies",
  tag: "sessions",
  summary: "Answer a call that arrived as an event `call`",
  request: { params: inSession, body: jsonBody(schemas.reply) },
  status: 200,
  says: "The caller got the answer",
  body: nothing,
});

export function addSessionRoutes(app: OpenAPIHono<ServiceEnv>, parts: ServiceParts): void {
  const { operations, sessions } = parts;
  app.openapi(open, (c) => {
    // Parse again, because the schema's defaults are not applied to a request without a body.
    const { ttlMs } = schemas.openSession.parse(withoutCommon(c.req.valid("json")));
    const session = sessions.open(ttlMs);
    return c.json(operations.sessionView(session), 201, { location: `${c.req.path}/${session.id}` });
  });
  app.openapi(show, (c) => c.json(operations.sessionView(alive(parts, c.req.valid("param").session)), 200));
  app.openapi(close, async (c) => {
    await sessions.get(c.req.valid("param").session).close();
    return c.json({}, 200);
  });
  app.openapi(monitor, (c) => {
    const session = alive(parts, c.req.valid("param").session);
    const monitor = operations.monitor(session, c.req.valid("json").target);
    return c.json({ monitor }, 201, { location: `${c.req.path}/${monitor}` });
  });
  app.openapi(demonitor, (c) => {
    const { monitor, session } = c.req.valid("param");
    operations.demonitor(alive(parts, session), monitor);
    return c.json({}, 200);
  });
  app.openapi(reply, (c) => {
    operations.reply(alive(parts, c.req.valid("param").session), c.req.valid("json"));
    return c.json({}, 200);
  });
  addNames(app, parts);
  addGroups(app, parts);
}

function addNames(app: OpenAPIHono<ServiceEnv>, parts: ServiceParts): void {
  const { operations } = parts;
  app.openapi(register, async (c) => {
    const { name, session } = c.req.valid("param");
    const { scope } = c.req.valid("query");
    const options = c.req.valid("json");
    return c.json(
      await operations.register(alive(parts, session), scope, name, options, c.req.raw.signal),
      201,
    );
  });
  app.openapi(unregister, async (c) => {
    const { name, session } = c.req.valid("param");
    await operations.unregister(alive(parts, session), c.req.valid("query").scope, name);
    return c.json({}, 200);
  });
  app.openapi(registerStrict, async (c) => {
    const { name, session } = c.req.valid("param");
    const { scope } = c.req.valid("query");
    const options = c.req.valid("json");
    return c.json(
      await operations.registerStrict(alive(parts, session), scope, name, options, c.req.raw.signal),
      201,
    );
  });
  app.openapi(releaseStrict, async (c) => {
    const { name, session } = c.req.valid("param");
    await operations.releaseStrict(alive(parts, session), c.req.valid("query").scope, name);
    return c.json({}, 200);
  });
}

function addGroups(app: OpenAPIHono<ServiceEnv>, parts: ServiceParts): void {
  const { operations } = parts;
  app.openapi(join, (c) => {
    const { group, session } = c.req.valid("param");
    operations.join(alive(parts, session), c.req.valid("query").scope, group, c.req.valid("json").meta);
    return c.json({}, 201);
  });
  app.openapi(leave, (c) => {
    const { group, session } = c.req.valid("param");
    operations.leave(alive(parts, session), c.req.valid("query").scope, group);
    return c.json({}, 200);
  });
}

/** Returns the session and resets its expiry timer. */
function alive({ sessions }: ServiceParts, id: string) {
  const session = sessions.get(id);
  session.touch();
  return session;
}
