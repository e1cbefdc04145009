import { Validator } from "@seriousme/openapi-schema-validator";
import { expect, test } from "vitest";
import { ownerOfSession } from "../../../../src/addons/http/sessions/session-id.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";

interface Operation {
  readonly operationId?: string;
  readonly summary?: string;
  readonly tags?: readonly string[];
  readonly responses: Readonly<Record<string, unknown>>;
  readonly requestBody?: { readonly content: Readonly<Record<string, { readonly schema: Schema }>> };
}

interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly example?: unknown;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
}

interface Document {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

test("/openapi.json is valid, and documents every route with its errors and examples", async () => {
  await using fixture = await ServiceFixture.start();
  const { client } = await fixture.serve();
  const document = (await client.get("/openapi.json")).body as unknown as Document;
  const result = await new Validator().validate(document as never);
  expect(result.errors ?? []).toEqual([]);
  expect(result.valid).toBe(true);
  const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ what: `${method} ${path}`, operation })),
  );
  expect(operations.map(({ what }) => what)).toEqual(
    expect.arrayContaining([
      "post /v1/sessions",
      "put /v1/sessions/{session}/strict-names/{name}",
      "get /v1/sessions/{session}/events",
      "get /v1/watch/{kind}",
      "post /v1/call",
    ]),
  );
  const ids = operations.map(({ operation }) => operation.operationId);
  expect(new Set(ids).size).toBe(ids.length);
  expect(ids).toContain("putSessionsStrictNamesOne");
  for (const { operation, what } of operations) {
    expect([what, operation.summary, operation.tags]).toEqual([
      what,
      expect.any(String),
      [expect.any(String)],
    ]);
    expect([what, Object.keys(operation.responses)]).toEqual([what, expect.arrayContaining(["default"])]);
    const schema = operation.requestBody?.content["application/json"]?.schema;
    if (schema !== undefined) expect([what, hasExample(schema)]).toEqual([what, true]);
  }
  const sent = operations.find(({ what }) => what === "post /v1/send")?.operation.requestBody;
  expect(sent?.content["application/json"]?.schema.required).toEqual(["to", "message"]);
  expect(Object.keys(document.components.schemas)).toContain("SessionEvent");
  const session = document.components.schemas["Session"]?.properties?.["session"];
  expect(ownerOfSession(String(session?.example))).toBe("web-1@0mwqi6o6xhqrpxhn5/3");
  for (const [name, schema] of Object.entries(document.components.schemas))
    expect([name, hasExample(schema)]).toEqual([name, true]);
});

test("/openapi.json lists the answers that are neither plain JSON nor problems", async () => {
  await using fixture = await ServiceFixture.start();
  const { client } = await fixture.serve();
  expect((await client.get("/openapi.json")).body["paths"]).toMatchObject({
    "/readyz": { get: { responses: { 503: { content: { "application/json": {} } } } } },
    "/v1/sessions/{session}/events": {
      get: { responses: { 200: { content: { "application/json": {}, "text/event-stream": {} } }, 204: {} } },
    },
  });
});

function hasExample(schema: Schema): boolean {
  const parts = [...Object.values(schema.properties ?? {}), ...(schema.anyOf ?? []), ...(schema.oneOf ?? [])];
  return schema.example !== undefined || schema.$ref !== undefined || parts.some(hasExample);
}
