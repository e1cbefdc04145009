import { describe, expect, test } from "vitest";
import { checkNatsOptions } from "../../../src/clients/nats/options.ts";

function serversOf(servers: string | readonly string[]): readonly string[] {
  return checkNatsOptions({ servers }).servers.map(({ text }) => text);
}

function loginOf(servers: string): unknown {
  return checkNatsOptions({ servers }).authenticator?.("");
}

describe("NATS server addresses are parsed like the official clients parse them", () => {
  test.each([
    ["localhost", "localhost:4222"],
    ["localhost.", "localhost.:4222"],
    ["nats.example.com.:4223", "nats.example.com.:4223"],
    ["my_host:1", "my_host:1"],
    ["host:", "host:4222"],
    [" host:4223\n", "host:4223"],
    ["nats://host:4223/", "host:4223"],
    ["NATS://Host:4223//", "Host:4223"],
    ["tls://host/some/path?with=more", "host:4222"],
    ["127.0.0.1:4223", "127.0.0.1:4223"],
    ["::1", "[::1]:4222"],
    ["[::1]", "[::1]:4222"],
    ["nats://[::1]:4223/", "[::1]:4223"],
    ["nats://[fe80::1%25eth0]:4223", "[fe80::1%eth0]:4223"],
    ["[::ffff:127.0.0.1]:4223", "[::ffff:127.0.0.1]:4223"],
    ["b%C3%BCcher.example", "xn--bcher-kva.example:4222"],
  ])("NATS address %j parses as %s", (given, text) => {
    expect(serversOf(given)).toEqual([text]);
  });

  test("a comma-separated NATS server list may contain spaces and empty entries", () => {
    expect(serversOf("a:1, nats://b:2/ ,,\ttls://u:p@c:3,")).toEqual(["a:1", "b:2", "c:3"]);
    expect(serversOf("nats://u:p@a:1,nats://u:p@b:2")).toEqual(["a:1", "b:2"]);
    expect(serversOf(["a:1,b:2", "c:3"])).toEqual(["a:1", "b:2", "c:3"]);
  });

  test("the tls:// scheme enables TLS, in upper or lower case", () => {
    expect([checkNatsOptions({ servers: "TLS://a" }).tls, checkNatsOptions({ servers: "a" }).tls]).toEqual([
      {},
      undefined,
    ]);
  });

  test.each([
    ["nats://user:pass@host", { user: "user", pass: "pass" }],
    ["user:pass@host", { user: "user", pass: "pass" }],
    ["nats://t0ken@host", { auth_token: "t0ken" }],
    ["nats://user:@host", { user: "user", pass: "" }],
    ["nats://us%40er:p%2Fa%25ss%3A@host", { user: "us@er", pass: "p/a%ss:" }],
    ["nats://user:p@ss?#@host", { user: "user", pass: "p@ss?#" }],
    ["nats://user:pa,ss@host", { user: "user", pass: "pa,ss" }],
  ])("a user and password, or a token, are parsed from a NATS URL: %s", (given, login) => {
    expect([serversOf(given), loginOf(given)]).toEqual([["host:4222"], login]);
  });

  test("credentials in a NATS URL apply to that server, and the first URL's are the default", () => {
    const { authenticator, logins } = checkNatsOptions({ servers: "nats://a:1@a,nats://b:2@b,c" });
    expect(logins.get("b:4222")?.("")).toEqual({ user: "b", pass: "2" });
    expect(authenticator?.("")).toEqual({ user: "a", pass: "1" });
  });

  test("a credentials option overrides credentials in the NATS URL", () => {
    const { authenticator, logins } = checkNatsOptions({ servers: "nats://a:1@a", token: "t" });
    expect([authenticator?.(""), logins.size]).toEqual([{ auth_token: "t" }, 0]);
  });
});

describe("invalid NATS addresses", () => {
  test.each([
    ["host:99999", /servers is a string of 10 characters\. It must be a server with a port from 1 to 65535/],
    ["host:0", /a port from 1 to 65535/],
    ["ws://host", /For WebSocket, pass your own connection as natsBus\.connection/],
    ["nats://a, wss://b", /For WebSocket/],
    ["redis://host:6379", /a URL that starts with nats:\/\/ or tls:\/\/\.$/],
    ["ho st", /a valid host name or IP address/],
    [":4222", /a valid host name or IP address/],
    ["host:port", /host:port/],
    ["::1:4222:x", /brackets around an IPv6 address/],
    ["[host]:1", /a valid IPv6 address in brackets/],
    ["nats://u:100%@host", /It must be a URL with %25 for a percent sign/],
    ["nats://u:a/b@host", /%2F for a slash/],
    ["", /a server such as/],
    [" , ", /a server such as/],
  ])("invalid NATS address %j is rejected with the reason", (given, message) => {
    expect(() => serversOf(given)).toThrow(message);
  });

  test("the error for a NATS server list names the invalid address", () => {
    expect(() => serversOf(["a", "b:0"])).toThrow(/natsBus\.servers\[1\] is a string of 3 characters/);
  });
});
