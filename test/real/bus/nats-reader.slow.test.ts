import fc from "fast-check";
import { expect, test } from "vitest";
import { ServerReader, type ServerSink } from "../../../src/clients/nats/server-reader.ts";

function read(stream: Buffer, cuts: readonly number[] = []): readonly string[] {
  const heard: string[] = [];
  const sink: ServerSink = {
    onInfo: (json) => void heard.push(`info ${json}`),
    onMessage: (subject, sid, headerBytes, body) =>
      void heard.push(`message ${subject} ${sid} ${headerBytes} ${Buffer.from(body).toString("latin1")}`),
    onPing: () => void heard.push("ping"),
    onPong: () => void heard.push("pong"),
    onError: (words) => void heard.push(`error ${words}`),
  };
  const reader = new ServerReader(sink);
  let from = 0;
  for (const cut of [...cuts, stream.length].sort((left, right) => left - right)) {
    reader.push(stream.subarray(from, cut));
    from = cut;
  }
  return heard;
}

const STREAM = Buffer.from(
  [
    'INFO {"server_name":"Zoë"} ',
    "PING",
    "MSG a.b 1 3",
    "\r\nx",
    "+OK",
    "MSG büro.à 22 _INBOX.1 0",
    "",
    "HMSG c 3 16 18",
    "NATS/1.0 503\r\n\r\n\r\n",
    "-ERR 'Permissions Violation for Publish to \"x\"'",
    "PONG",
    "",
  ].join("\r\n"),
);

test("the NATS protocol reader gives the same result wherever its input is split", () => {
  const whole = read(STREAM);
  expect(whole).toEqual([
    'info {"server_name":"Zoë"}',
    "ping",
    "message a.b 1 0 \r\nx",
    "message büro.à 22 0 ",
    "message c 3 16 NATS/1.0 503\r\n\r\n\r\n",
    'error Permissions Violation for Publish to "x"',
    "pong",
  ]);
  fc.assert(
    fc.property(fc.array(fc.nat(STREAM.length)), (cuts) => {
      expect(read(STREAM, cuts)).toEqual(whole);
    }),
  );
});

test.each([
  "HTTP/1.1 400 Bad Request\r\n",
  "MSG a 1 x\r\n",
  "HMSG a 1 9 2\r\n",
  "HMSG a 1 -4 2\r\nxx\r\n",
  // This negative size equals the length of the line, so a naive reader would parse the line forever.
  "MSG a 1 -15\r\n",
  "x".repeat(2_000_000),
])("the NATS protocol reader fails on invalid input instead of waiting", (text) => {
  expect(() => read(Buffer.from(text))).toThrow(/not a NATS server/);
});
