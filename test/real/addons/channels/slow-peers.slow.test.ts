import type { Server } from "node:http";
import { connect as connectTcp, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { ChannelsFixture, connectionsOf, nextResponse } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { eventually } from "../../../support/eventually.ts";

/** So long that a test which waits for this timeout fails. */
const NEVER_MS = 600_000;

let fixture: ChannelsFixture;
const open = new Set<Socket>();

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
});

afterEach(async () => {
  for (const tcp of open) tcp.destroy();
  open.clear();
  await fixture[Symbol.asyncDispose]();
});

/** Starts a POST request whose body never ends. */
async function beginPost(
  { port, server }: { readonly port: number; readonly server: Server },
  { token }: RawPoller,
  body: string,
): Promise<{ readonly tcp: Socket; readonly answer: Promise<string> }> {
  const tcp = connectTcp(port, "127.0.0.1");
  open.add(tcp);
  let text = "";
  tcp.on("data", (chunk: Buffer) => {
    text += chunk.toString();
  });
  tcp.on("error", () => {});
  const answer = new Promise<string>((resolve) => tcp.once("close", () => resolve(text)));
  const begun = nextResponse(server);
  tcp.write(
    `POST /socket/longpoll?vsn=2.0.0&token=${token} HTTP/1.1\r\nhost: a\r\n` +
      `content-type: application/x-ndjson\r\ncontent-length: 1000000\r\n\r\n${body}`,
  );
  await begun;
  return { tcp, answer };
}

const heartbeat = (ref: string, text = "") => [null, ref, "phoenix", "heartbeat", { text }];

describe("an unfinished long-polling POST", () => {
  test("an unfinished long-polling POST gets 410 as soon as its session ends", async () => {
    const staged = await fixture.start({
      limits: { transferMs: NEVER_MS, pollMs: NEVER_MS },
    });
    const client = await RawPoller.open(staged.http);
    const { answer } = await beginPost(staged, client, "[");
    staged.app.disconnect("ann");
    const response = await answer;
    expect(response).toContain("connection: close");
    expect(response).toContain(`{"status":410}`);
  });

  test("an unfinished long-polling POST gets 413 and ends its session once it is too large", async () => {
    const staged = await fixture.start({
      limits: { batchBytes: 1_000, transferMs: NEVER_MS, pollMs: NEVER_MS },
    });
    const client = await RawPoller.open(staged.http);
    const { answer } = await beginPost(staged, client, "x".repeat(1_001));
    const response = await answer;
    expect(response).toContain("connection: close");
    expect(response).toContain(`{"status":413}`);
    expect(staged.app.stats()).toMatchObject({ longPolls: 0, closed: { tooLarge: 1 } });
  });

  test("an unfinished long-polling POST times out, and its session stays usable", async () => {
    const staged = await fixture.start({ limits: { transferMs: 500, pollMs: NEVER_MS } });
    const client = await RawPoller.open(staged.http);
    const { answer } = await beginPost(staged, client, "[");
    expect(await answer).toBe("");
    expect(await client.post(heartbeat("1"))).toEqual({ status: 200 });
    expect(await client.take()).toHaveLength(1);
  });

  test("a long-polling POST gets 408 while another client's upload fills the shared upload buffer", async () => {
    const staged = await fixture.start({
      limits: { batchesBytes: 50_000, transferMs: NEVER_MS, pollMs: NEVER_MS },
    });
    const slow = await RawPoller.open(staged.http);
    const client = await RawPoller.open(staged.http);
    const long = heartbeat("1", "x".repeat(30_000));
    expect(await client.post(long)).toEqual({ status: 200 });
    const { tcp } = await beginPost(staged, slow, "x".repeat(30_000));
    await eventually(async () => (await client.post(long)).status === 408);
    tcp.destroy();
    await eventually(async () => (await client.post(long)).status === 200);
  });
});

test("a poll response that the client does not read times out and is closed", async () => {
  const text = "x".repeat(32 * 1024 * 1024);
  const { app, http, port, server } = await fixture.start({
    limits: { outboundBytes: 2 * text.length, transferMs: 500, pollMs: NEVER_MS },
  });
  app.channel("flood", {
    accepts: {},
    emits: { flood: z.object({ text: z.string() }) },
    join: ({ push }) => push("flood", { text }).then(() => true),
    on: {},
  });
  const client = await RawPoller.open(http);
  await client.post(["1", "1", "flood", "phx_join", {}]);
  server.closeIdleConnections();
  const tcp = connectTcp(port, "127.0.0.1");
  open.add(tcp);
  tcp.on("error", () => {});
  const begun = nextResponse(server);
  tcp.write(`GET /socket/longpoll?vsn=2.0.0&token=${client.token} HTTP/1.1\r\nhost: a\r\n\r\n`);
  await begun;
  await eventually(async () => (await connectionsOf(server)) === 0);
});
