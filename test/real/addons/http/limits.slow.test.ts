import { afterAll, beforeAll, expect, test } from "vitest";
import { defineObject } from "../../../../src/index.ts";
import type { Answer } from "../../../support/http/http-client.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";

let fixture: ServiceFixture;
let served: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  served = await fixture.serve();
  served.node.host(defineObject("box", { state: () => 0, calls: { touch: () => 1 } }));
  await served.node.names.register(
    "sink",
    served.node.spawn(() => 1),
  );
});

afterAll(() => fixture[Symbol.asyncDispose]());

/** Returns a string of this many bytes, which is three times as long when URL-encoded. */
const text = (bytes: number): string => "é".repeat(bytes >> 1) + "x".repeat(bytes & 1);
const call = (to: object, message: unknown) => served.client.ask("POST", "/v1/call", { to, message });
const touch = (key: unknown, id?: string) => call({ object: "box", key }, { call: "touch", id });

async function put(table: string, key: string, body?: object): Promise<Answer> {
  const session = await served.client.openSession();
  return session.ask("PUT", `/${table}/${encodeURIComponent(key)}`, body);
}

async function postPadded(bytes: number): Promise<Answer> {
  const request = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: "{}".padEnd(bytes),
  };
  const response = await fetch(`${served.client.url}/v1/sessions`, request);
  return {
    status: response.status,
    headers: response.headers,
    body: (await response.json()) as Answer["body"],
  };
}

test.each<[string, number, (size: number) => Promise<Answer>]>([
  ["the length of a registered name", 512, (size) => put("names", text(size))],
  ["the length of a group name", 512, (size) => put("groups", text(size))],
  ["the length of an object key", 512, (size) => touch(text(size))],
  ["the total length of an object's array key", 512, (size) => touch(["a", text(size - 1)])],
  ["the length of an object call's id", 512, (size) => touch("x", text(size))],
  // An encoded string of this size has a header of 3 or 5 bytes.
  ["the bytes of a name's metadata", 8_192, (size) => put("names", `meta ${size}`, { meta: text(size - 3) })],
  ["the bytes of a message", 524_288, (size) => call({ name: "sink" }, text(size - 5))],
  ["the bytes of a request body", 1_048_576, postPadded],
  ["a session's ttlMs", 3_600_000, (ttlMs) => served.client.ask("POST", "/v1/sessions", { ttlMs })],
])(
  "the HTTP service enforces each limit exactly, and states it in the error: %s, %d",
  async (_what, limit, ask) => {
    expect((await ask(limit)).status).toBeLessThan(300);
    const { body, status } = await ask(limit + 1);
    expect([400, 413]).toContain(status);
    expect(JSON.stringify(body)).toMatch(new RegExp(`\\b${limit}\\b`));
  },
);
