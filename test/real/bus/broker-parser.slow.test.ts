import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { CommandParser, type CommandSink } from "../../../src/bus/embedded/command-parser.ts";
import { BROKER_LIMITS } from "../../../src/bus/embedded/limits.ts";

type Command = readonly unknown[];

function recorder(): { sink: CommandSink; commands: Command[] } {
  const commands: Command[] = [];
  return {
    commands,
    sink: {
      onConnect: (json) => void commands.push(["connect", json.toString().trim()]),
      onPing: () => void commands.push(["ping"]),
      onSubscribe: (...fields) => void commands.push(["sub", ...fields]),
      onUnsubscribe: (...fields) => void commands.push(["unsub", ...fields]),
      onPublish: (subject, reply, body) => {
        commands.push(["pub", subject, reply, body.toString("latin1")]);
      },
    },
  };
}

const word = fc.stringMatching(/^[a-zA-Z0-9_$*>.-]{1,12}$/);
const lineEnd = fc.constantFrom("\r\n", "\n");
const payload = fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes).toString("latin1"));

/** A command in wire format, and its expected parse result. */
const command: fc.Arbitrary<{ wire: string; read: Command | undefined }> = fc.oneof(
  lineEnd.map((end) => ({ wire: `PING${end}`, read: ["ping"] })),
  lineEnd.map((end) => ({ wire: `PONG${end}`, read: undefined })),
  fc
    .tuple(word, word, lineEnd)
    .map(([subject, sid, end]) => ({ wire: `SUB ${subject} ${sid}${end}`, read: ["sub", subject, sid] })),
  fc.tuple(word, lineEnd).map(([sid, end]) => ({ wire: `UNSUB ${sid}${end}`, read: ["unsub", sid] })),
  fc
    .tuple(word, fc.option(word, { nil: undefined }), payload, lineEnd)
    .map(([subject, reply, body, end]) => ({
      wire: `PUB ${subject} ${reply === undefined ? "" : `${reply} `}${body.length}${end}${body}\r\n`,
      read: ["pub", subject, reply, body],
    })),
  fc.constant({
    wire: 'CONNECT {"name":"x","echo":false}\r\n',
    read: ["connect", '{"name":"x","echo":false}'],
  }),
);

/** Splits the bytes at the given offsets, which may be unsorted or repeated. */
function split(bytes: Buffer, cuts: readonly number[]): Buffer[] {
  const places = [...new Set(cuts.map((cut) => cut % (bytes.length + 1)))].sort(
    (left, right) => left - right,
  );
  return [0, ...places].map((start, index) => bytes.subarray(start, places[index] ?? bytes.length));
}

describe("the broker's parser", () => {
  test("the embedded broker's parser reads the same commands wherever the stream is split", () => {
    fc.assert(
      fc.property(
        fc.array(command, { maxLength: 12 }),
        fc.array(fc.nat(5_000), { maxLength: 40 }),
        (commands, cuts) => {
          const { sink, commands: read } = recorder();
          const parser = new CommandParser(sink, BROKER_LIMITS);
          const wire = Buffer.from(commands.map((one) => one.wire).join(""), "latin1");
          for (const chunk of split(wire, cuts)) expect(parser.push(chunk)).toBeUndefined();
          expect(read).toEqual(commands.flatMap((one) => (one.read === undefined ? [] : [one.read])));
        },
      ),
      { numRuns: 500 },
    );
  });

  test("the embedded broker's parser reads the same commands when fed byte by byte", () => {
    const { sink, commands } = recorder();
    const parser = new CommandParser(sink, BROKER_LIMITS);
    for (const byte of Buffer.from("PING\r\nPUB a.b r 5\r\n\r\nPI\n\r\nSUB x 1\r\n"))
      parser.push(Buffer.from([byte]));
    expect(commands).toEqual([["ping"], ["pub", "a.b", "r", "\r\nPI\n"], ["sub", "x", "1"]]);
  });

  test("the broker's parser stops at garbage, never throws, and buffers at most one command", () => {
    fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 200 }), { maxLength: 20 }), (chunks) => {
        const { sink, commands } = recorder();
        const parser = new CommandParser(sink, BROKER_LIMITS);
        let violated = false;
        for (const chunk of chunks) {
          const before = commands.length;
          const violation = parser.push(Buffer.from(chunk));
          if (violated) expect([violation === undefined, commands.length]).toEqual([false, before]);
          violated ||= violation !== undefined;
        }
      }),
      { numRuns: 500 },
    );
  });

  test.each([
    ["an HTTP request", "GET / HTTP/1.1\r\n", "Unknown Protocol Operation"],
    ["an empty line", "\r\n", "Unknown Protocol Operation"],
    ["NUL bytes", "\0\0\0\0\n", "Unknown Protocol Operation"],
    ["an unknown command", "PUBX a 1\r\n", "Unknown Protocol Operation"],
    ["a PUB without a size", "PUB a\r\n", "Parser Error"],
    ["a PUB with too many arguments", "PUB a b c 1\r\nx\r\n", "Parser Error"],
    ["a negative payload size", "PUB a -1\r\n", "Parser Error"],
    ["a payload size with an exponent", "PUB a 1e3\r\n", "Parser Error"],
    ["a 20-digit payload size", "PUB a 99999999999999999999\r\n", "Parser Error"],
    ["a payload longer than its declared size", "PUB a 2\r\nabc\r\n", "Parser Error"],
    ["headers", "HPUB a 4 4\r\nabcd\r\n", "Unknown Protocol Operation"],
    ["a SUB without arguments", "SUB\r\n", "Parser Error"],
    ["a SUB with a queue group", "SUB a workers 1\r\n", "Parser Error"],
    ["an UNSUB without arguments", "UNSUB\r\n", "Parser Error"],
    ["an UNSUB with a limit", "UNSUB 1 2\r\n", "Parser Error"],
    ["a payload over the size limit", "PUB a 8388609\r\n", "Maximum Payload Violation"],
    ["an overlong command line", `SUB ${"x".repeat(4_100)} 1\r\n`, "Maximum Control Line Exceeded"],
    ["an overlong line that never ends", "x".repeat(5_000), "Maximum Control Line Exceeded"],
  ])("the embedded NATS broker's parser rejects invalid input: %s", (_label, wire, violation) => {
    const { sink, commands } = recorder();
    expect(new CommandParser(sink, BROKER_LIMITS).push(Buffer.from(wire, "latin1"))).toBe(violation);
    expect(commands).toEqual([]);
  });

  test("the broker's parser rejects an overlong line early, even if it arrives in pieces", () => {
    const { sink } = recorder();
    const parser = new CommandParser(sink, BROKER_LIMITS);
    let pushed = 0;
    while (parser.push(Buffer.alloc(100, "x")) === undefined) pushed += 100;
    expect(pushed).toBeLessThanOrEqual(BROKER_LIMITS.controlLineBytes);
  });
});
