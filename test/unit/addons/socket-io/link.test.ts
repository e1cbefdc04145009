import fc from "fast-check";
import { expect, test } from "vitest";
import { decode, encode } from "../../../../src/addons/socket-io/codec.ts";
import { type Frame, PeerLink } from "../../../../src/addons/socket-io/link.ts";

/** Connects two links over an ordered channel that drops a frame whenever `lose` returns true. */
function pair(lose: () => boolean = () => false, skewMs = 0) {
  let nowMs = 0;
  const side = (offsetMs: number) => {
    const state = {
      outbox: [] as Frame[],
      lines: [] as string[],
      /** `peerToLocalMs` at each line. */
      conversions: [] as number[],
      broken: [] as string[],
      frames: 0,
      offsetMs,
      now: (): number => nowMs + state.offsetMs,
    };
    const open = () =>
      new PeerLink({
        transmit: (frame) => lose() || state.outbox.push(frame) > 0,
        onLine(line) {
          state.lines.push(line);
          state.conversions.push(link.peerToLocalMs);
        },
        needsClock: (text) => text.includes("joined"),
        onBroken: (direction) => state.broken.push(direction),
      });
    const link = open();
    link.restart(1);
    return Object.assign(state, { link, open });
  };
  const [a, b] = [side(0), side(skewMs)];
  /** Advances `count` ticks, in which each frame takes 50 ms. */
  const step = (count = 1) => {
    for (let left = count; left > 0; left -= 1)
      for (const [from, to] of [
        [a, b],
        [b, a],
      ] as const) {
        from.link.flush(from.now());
        from.link.tick(from.now());
        nowMs += 50;
        from.frames += from.outbox.length;
        for (const frame of from.outbox.splice(0)) to.link.receive(frame, to.now());
      }
  };
  return { a, b, step, skip: (ms: number) => (nowMs += ms) };
}

test("a Socket.IO adapter link delivers messages once and in order, whichever frames are lost", () => {
  const line = fc.tuple(fc.constantFrom("x", "é", "😀", "y😀"), fc.constantFrom(1, 7, 20_000, 70_000));
  fc.assert(
    fc.property(
      fc.array(line, { maxLength: 12 }),
      fc.array(fc.boolean(), { maxLength: 60 }),
      (parts, losses) => {
        const left = [...losses];
        const { a, b, step } = pair(() => left.shift() === true);
        const lines = parts.map(([text, count], index) => `${index}${text.repeat(count)}`);
        for (const text of lines) {
          a.link.write(text);
          a.link.flush(a.now());
          expect(a.outbox.every((frame) => frame[8]?.isWellFormed() ?? true)).toBe(true);
          step();
        }
        step(300);
        expect(b.lines.join("|") === lines.join("|")).toBe(true);
        expect([a.link.bytes, a.broken, b.broken]).toEqual([0, [], []]);
      },
    ),
    { numRuns: 40, seed: 1 },
  );
});

test("a link between Socket.IO adapters limits unacknowledged data to its flow control window", () => {
  const { a, b, step } = pair();
  for (let count = 0; count < 100; count += 1) a.link.write("x".repeat(100_000));
  a.link.flush(0);
  expect(a.outbox.length).toBe(128);
  step(10);
  expect(b.lines.length).toBe(100);
});

test("a Socket.IO server notices when its peer has reset the connection between them", () => {
  const { a, b, step } = pair();
  a.link.write("one");
  step(2);
  a.link.restart(2);
  a.link.write("two");
  step(2);
  expect([b.lines, b.broken]).toEqual([["one", "two"], ["incoming"]]);
  b.link = b.open();
  a.link.write("three");
  step();
  expect([b.lines.length, a.broken[0]]).toEqual([2, "outgoing"]);
});

test("a Socket.IO server errs on the early side when it converts a peer's timestamp to local time", () => {
  const { a, step } = pair(undefined, 3_600_000);
  step(50);
  expect(a.link.peerToLocalMs).toBeLessThanOrEqual(-3_600_000);
  expect(a.link.peerToLocalMs).toBeGreaterThan(-3_600_060);
});

test("an idle link between Socket.IO adapters sends nothing", () => {
  const { a, b, step } = pair();
  a.link.write("one");
  step(10);
  const before = [a.frames, b.frames];
  step(1_000);
  expect([b.lines, a.frames, b.frames]).toEqual([["one"], ...before]);
});

test("an idle Socket.IO server notices that its peer has forgotten it, whichever frames are lost", () => {
  for (let losses = 0; losses < 2 ** 7; losses += 1) {
    let left = 0;
    const lose = (): boolean => {
      const isLost = left % 2 === 1;
      left >>= 1;
      return isLost;
    };
    const { a, b, step } = pair(lose);
    a.link.write("rooms");
    step(10);
    // Like an emitter, the peer has nothing to write.
    b.link = b.open();
    b.link.restart(2);
    left = losses;
    step(50);
    expect(new Set(a.broken)).toEqual(new Set(["incoming", "outgoing"]));
  }
});

test.for([
  ["a network delay after hours of silence", { hours: 3, driftMs: 0, delayMs: 500 }],
  ["the peer's clock running fast", { hours: 3, driftMs: 2_000, delayMs: 0 }],
  ["the peer's clock running slow", { hours: 3, driftMs: -2_000, delayMs: 0 }],
  ["both clock drift and network delay", { hours: 3, driftMs: -400, delayMs: 450 }],
  ["a five-second network delay", { hours: 0.001, driftMs: 0, delayMs: 5_000 }],
] as const)(
  "a Socket.IO server converts a peer's timestamp to local time accurately despite %s",
  ([, { delayMs, driftMs, hours }]) => {
    const { a, b, skip, step } = pair(undefined, 1_000_000);
    step(10);
    skip(hours * 3_600_000);
    b.offsetMs += driftMs;
    for (const line of ["before", "joined", "after"]) {
      b.link.write(line);
      b.link.flush(b.now());
    }
    skip(delayMs);
    step(5);
    expect(a.lines).toEqual(["before", "joined", "after"]);
    // Early by the 50 ms that a frame takes, and by the drift that is allowed for.
    expect((a.conversions[1] ?? 0) + b.offsetMs).toBeGreaterThanOrEqual(-53);
    expect((a.conversions[1] ?? 0) + b.offsetMs).toBeLessThanOrEqual(-50);
  },
);

test("a link between Socket.IO adapters delivers an event immediately, even after an idle hour", () => {
  const { a, b, skip, step } = pair();
  step(10);
  skip(3_600_000);
  b.link.write("event");
  b.link.flush(b.now());
  for (const frame of b.outbox) a.link.receive(frame, a.now());
  expect(a.lines).toEqual(["event"]);
});

test.for([0, 5])(
  "messages that a Socket.IO server held back are delivered exactly once if their sender stops %i ticks later",
  (ticks) => {
    const { a, b, skip, step } = pair();
    step(10);
    skip(3_600_000);
    for (const line of ["joined", "event"]) {
      b.link.write(line);
      b.link.flush(b.now());
    }
    for (const frame of b.outbox.splice(0)) a.link.receive(frame, a.now());
    expect(a.lines).toEqual([]);
    step(ticks);
    a.link.readHeld();
    expect(a.lines).toEqual(["joined", "event"]);
  },
);

test("the Socket.IO adapter encodes values as JSON, and preserves binary data", () => {
  class Point {
    x = 1;
    toJSON = () => ({ bytes: new Uint8Array([1, 2, 3]).subarray(1) });
  }
  const own = JSON.parse('{"__proto__":0,"binaries":[]}');
  Object.defineProperty(own, "__proto__", { value: Buffer.from("p") });
  const [point, date, buffer, object] = decode(encode([new Point(), new Date(0), new ArrayBuffer(1), own]));
  expect([point, date, buffer]).toEqual([
    { bytes: Buffer.from([2, 3]) },
    "1970-01-01T00:00:00.000Z",
    Buffer.from([0]),
  ]);
  expect(Object.entries(object as object)).toEqual([
    ["__proto__", Buffer.from("p")],
    ["binaries", []],
  ]);
});
