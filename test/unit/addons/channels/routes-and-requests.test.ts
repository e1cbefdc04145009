import crypto from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import { Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { withSignal } from "../../../../src/addons/channels/channel/context.ts";
import { checkLimits } from "../../../../src/addons/channels/limits/limits.ts";
import { Routes } from "../../../../src/addons/channels/routes.ts";
import { originCheck } from "../../../../src/addons/channels/transports/origin.ts";
import {
  connectRequest,
  loginDigests,
  speaksVersion,
  splitTarget,
  tokenOfProtocols,
} from "../../../../src/addons/channels/transports/request.ts";
import { InvalidArgumentError } from "../../../../src/index.ts";

function routesOf(byPattern: Record<string, number>): Routes<number> {
  const routes = new Routes<number>();
  for (const [pattern, route] of Object.entries(byPattern)) routes.add(pattern, route);
  return routes;
}

describe("routes", () => {
  test("the most specific matching route is chosen for a topic", () => {
    const routes = routesOf({ "*": 1, "room:*": 2, "room:staff:*": 3, "room:lobby": 4 });
    expect(
      ["x", "room:1", "room:staff:1", "room:lobby", "room:lobby2"]
        .map((topic) => routes.find(topic))
        .map((match) => [match?.route, match?.key]),
    ).toEqual([
      [1, "x"],
      [2, "1"],
      [3, "1"],
      [4, ""],
      [2, "lobby2"],
    ]);
  });

  test("no route matches an empty, malformed or overlong topic, or the heartbeat topic", () => {
    const routes = routesOf({ "*": 1 });
    expect(routes.find("ä".repeat(127))?.route).toBe(1);
    expect(routes.find("__proto__")?.route).toBe(1);
    for (const topic of ["ä".repeat(128), "", "\udc00", "phoenix"])
      expect(routes.find(topic)).toBeUndefined();
    expect(routesOf({ room: 1 }).find("__proto__")).toBeUndefined();
  });

  test.each([
    ["is empty", ""],
    ["has a wildcard in the middle", "a*b"],
    ["has two wildcards", "**"],
    ["is the reserved name phoenix", "phoenix"],
    ["is 256 characters long", "x".repeat(256)],
  ])("a channel topic pattern is rejected if it %s", (_label, pattern) => {
    expect(() => routesOf({ [pattern]: 1 })).toThrow(InvalidArgumentError);
  });
});

describe("origins", () => {
  const HOST = "shop.example:8080";
  const verdictOf = (origins: string[] | undefined, headers: IncomingHttpHeaders) =>
    originCheck(origins)({ headers, socket: new Socket() });

  test.each<[string, string[] | undefined, string | undefined, boolean]>([
    ["accepts a request without an Origin header by default", undefined, undefined, true],
    ["accepts the server's own origin by default", undefined, "http://shop.example:8080", true],
    ["ignores the scheme and letter case by default", undefined, "https://SHOP.example:8080", true],
    ["rejects another port by default", undefined, "http://shop.example", false],
    [
      "rejects an origin that only starts with the server's host",
      undefined,
      "http://shop.example:8080.evil.example",
      false,
    ],
    ['rejects the origin "null" by default', undefined, "null", false],
    ["rejects an empty origin by default", undefined, "", false],
    ['accepts any origin if "*" is allowed', ["*"], "https://evil.example", true],
    ["accepts a listed origin", ["https://a.example"], "https://a.example", true],
    ["rejects a listed host with another scheme", ["https://a.example"], "http://a.example", false],
    ["rejects a listed host with another port", ["https://a.example"], "https://a.example:444", false],
    ["rejects a subdomain of a listed host", ["https://a.example"], "https://b.a.example", false],
    ["accepts HTTP for a host listed without a scheme", ["//a.example"], "http://a.example", true],
    ["rejects an origin that is not a URL", ["//a.example"], "no origin", false],
    ["accepts a listed host and port", ["//a.example:81"], "http://a.example:81", true],
    ["accepts a nested subdomain of a wildcard pattern", ["//*.a.example"], "https://b.c.a.example", true],
    ["rejects the bare domain of a wildcard pattern", ["//*.a.example"], "https://a.example", false],
    ["rejects a lookalike of a wildcard pattern's domain", ["//*.a.example"], "https://evila.example", false],
    [
      "accepts an origin that matches the second list entry",
      ["https://b.example", "//a.example"],
      "http://a.example",
      true,
    ],
  ])("the WebSocket origin check %s", (_label, check, origin, isAllowed) => {
    expect(verdictOf(check, { origin, host: HOST }) !== "refused").toBe(isAllowed);
  });

  test.each(["null", "", "file:///page", "http://shop.example"])(
    "the origin %j is rejected for a request without a Host header",
    (origin) => {
      for (const host of [undefined, ""]) expect(verdictOf(undefined, { origin, host })).toBe("refused");
    },
  );

  test.each([
    [{ "x-forwarded-proto": "https" }, "refused"],
    [{ "x-forwarded-proto": "https, http" }, "refused"],
    [{ "x-forwarded-proto": "wss" }, "refused"],
    [{ forwarded: "for=192.0.2.1;proto=https, for=10.0.0.1;proto=http" }, "refused"],
    [{ "x-forwarded-proto": "http, https" }, "allowed"],
    [{}, "allowed"],
  ])("behind a proxy that sends %j, an http page is %s", (headers, verdict) => {
    const from = (origin: string) => verdictOf(undefined, { origin, host: HOST, ...headers });
    expect([from(`https://${HOST}`), from(`http://${HOST}`)]).toEqual(["allowed", verdict]);
  });

  test.each(["", "a.example", "https://", "https://a.example/path", "https://*", "https://a.*.b"])(
    "the malformed allowed-origin pattern %j is rejected",
    (origin) => {
      expect(() => originCheck([origin])).toThrow(InvalidArgumentError);
    },
  );
});

describe("requests", () => {
  const request = (query: string, authToken?: string) =>
    connectRequest({ headers: {}, socket: new Socket() }, new URLSearchParams(query), authToken);

  test("a client's query parameters are parsed into a plain map of strings without a prototype", () => {
    const { params } = request("a=1&b%5Bc%5D=2&vsn=2.0.0&a=4&empty=&__proto__=x");
    expect(Object.entries(params)).toEqual([
      ["a", "4"],
      ["b[c]", "2"],
      ["empty", ""],
      ["__proto__", "x"],
    ]);
    expect(params["toString"]).toBeUndefined();
  });

  test("the client's token comes from authToken, or else from the query parameter", () => {
    expect([request("token=a", "b").token, request("token=a").token, request("").token]).toEqual([
      "b",
      "a",
      undefined,
    ]);
  });

  test("the URL path is extracted from any HTTP request target, even a malformed one", () => {
    const paths = ["/a/b", "/\\a:99999/?x", "//a:99999/b?", "*", "?", "http://[", "/%", "/a?b?c=1"];
    expect(paths.map((url) => splitTarget(url)[0])).toEqual([
      "/a/b",
      "/\\a:99999/",
      "//a:99999/b",
      "*",
      "",
      "http://[",
      "/%",
      "/a",
    ]);
    expect(splitTarget()).toEqual(["/", ""]);
  });

  test("only requests for protocol version 2.x.y are accepted", () => {
    const speaks = (query: string) => speaksVersion(new URLSearchParams(query));
    expect(["?vsn=2.0.0", "?vsn=2.1.3"].map(speaks)).toEqual([true, true]);
    for (const query of ["", "?vsn=", "?vsn=1.0.0", "?vsn=3.0.0", "?vsn=2", "?vsn=2.0.0x", "?vsn=12.0.0"])
      expect(speaks(query)).toBe(false);
  });

  test("a WebSocket request may carry a token in its subprotocols", () => {
    const offer = (token: string) => `phoenix, base64url.bearer.phx.${btoa(token).replaceAll("=", "")}`;
    for (const token of ["a", "ab", "abc", "x?>~é", ""]) expect(tokenOfProtocols(offer(token))).toBe(token);
    expect(tokenOfProtocols("phoenix")).toBeUndefined();
    expect(tokenOfProtocols(undefined)).toBeUndefined();
  });
});

describe("limits", () => {
  test("channel limits that are not given keep their defaults", () => {
    expect(checkLimits({ channels: 7, sockets: undefined })).toEqual({ ...checkLimits(), channels: 7 });
    expect(checkLimits()).toMatchObject({ eventsPerSecond: 100, historyBytes: 262_144, historyMs: 300_000 });
  });

  test.each([
    { chanels: 1 },
    { channels: 0 },
    { outboundBytes: 8_191 },
    { channels: 1.5 },
    { idleMs: 2 ** 31 },
    { idleMs: Number.NaN },
  ])("the invalid WebSocket channel limits %j are rejected", (limits) => {
    expect(() => checkLimits(limits)).toThrow(InvalidArgumentError);
  });
});

test("login digests are the same without crypto.hash, which Node.js lacks before 20.12", () => {
  const request = { headers: { cookie: "a=b" }, params: {}, token: "é" } as never;
  const digests = loginDigests("zoë", request);
  const { hash } = crypto;
  onTestFinished(() => void Object.assign(crypto, { hash }));
  Object.assign(crypto, { hash: undefined });
  expect(loginDigests("zoë", request)).toBe(digests);
});

test("the lazy signal of a request can be replaced like any other property", () => {
  const request = withSignal({}, () => new AbortController().signal);
  const signal = AbortSignal.abort();
  Object.assign(request, { signal });
  expect({ ...request }.signal).toBe(signal);
});
