import { expect, test } from "vitest";
import { postgresLeases } from "../../../../src/postgres.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { QuorumNode } from "../../../support/strict/quorum-node.ts";

const TERMINATE =
  "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";

test("a connection that ends together with its login does not end the program", async () => {
  await using server = await PostgresServer.start();
  await using proxy = await TcpProxy.start(server.port);
  let held = Buffer.alloc(0);
  // A paused program reads the login's reply and the termination in one chunk.
  proxy.rewrite = (near) => (chunk, to) => {
    if (to !== near || proxy.connections > 1) return chunk;
    held = Buffer.concat([held, chunk]);
    return held.includes("57P01") ? held : Buffer.alloc(0);
  };
  const url = server.url.replace(`:${server.port}`, `:${proxy.port}`);
  await using node = new QuorumNode(postgresLeases(url), "node", new Map());
  await eventually(() => held.includes("server_version"));
  await server.ask(TERMINATE);
  await eventually(() => node.reached === 1);
  expect(held.includes("57P01")).toBe(true);
});
