import { describe, expect, test } from "vitest";
import { CallFailedError, LimitExceededError } from "../../../../src/kernel/errors/errors.ts";
import { unsentAnswerOf } from "../../../../src/kernel/errors/unsent-answer.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { MemoryNetwork } from "../../../../src/testing/memory-bus.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Returns the `cause` of the error that a call rejects with. */
async function causeOf(shells: Shells, call: Promise<unknown>): Promise<unknown> {
  const error = await shells.until(call.catch((thrown: unknown) => thrown));
  expect(error).toBeInstanceOf(CallFailedError);
  return (error as CallFailedError).cause;
}

function onBusOf(maxPayload: number): Shells {
  const shells = new Shells("answers");
  const { clock } = shells;
  const network = new MemoryNetwork({ clock, random: new SeededRandom("answers"), maxPayload });
  return Object.assign(shells, { network });
}

describe("replies that cannot be sent", () => {
  test("a call fails at once if its reply is too large for the bus", async () => {
    const shells = onBusOf(100_000);
    const [a, b] = await shells.startAll("a", "b");
    const callee = b.spawn((length) => "x".repeat(length as number));
    expect(await shells.until(a.call(callee, 99_000))).toHaveLength(99_000);
    const beganAtMs = shells.clock.now().monotonicMs;
    const cause = await causeOf(shells, a.call(callee, 150_000));
    expect(cause).toMatchObject({ name: "LimitExceededError", code: "LIMIT_EXCEEDED" });
    expect(cause).toHaveProperty("unsentAnswer", "tooLargeForBus");
    expect((cause as Error).message).toMatch(
      /^The answer is too large for the bus: 150005 bytes \(the bus accepts 99\d\d\d\)\.$/,
    );
    expect(shells.clock.now().monotonicMs - beganAtMs).toBeLessThan(50);
    expect(b.stats().messages.repliesDropped).toBe(0);
  });

  test("a field says that an answer exceeds limits.messageBytes", async () => {
    const shells = new Shells("large");
    const [a, b] = await shells.startAll("a", "b");
    const callee = b.spawn(() => "x".repeat(600_000));
    expect(await causeOf(shells, a.call(callee, 0))).toHaveProperty("unsentAnswer", "tooLarge");
  });

  test.each([
    ["the field, whatever the text", { message: "Another text", unsentAnswer: "outboxFull" }, "outboxFull"],
    ["no other error", { message: "message is too large: 9 bytes" }, undefined],
  ])("a caller recognizes an unsent answer by %s", (_by, fields, expected) => {
    expect(unsentAnswerOf(Object.assign(new Error(), fields))).toBe(expected);
  });

  test("a call fails at once if the handler's error is too large for the bus", async () => {
    const shells = onBusOf(4_096);
    const [a, b] = await shells.startAll("a", "b");
    const callee = b.spawn((length) => {
      throw Object.assign(new Error("€".repeat(length as number)), { stack: "s".repeat(4_000) });
    });
    expect(await causeOf(shells, a.call(callee, 10))).toMatchObject({ message: "€".repeat(10) });
    expect(await causeOf(shells, a.call(callee, 2_000))).toMatchObject({
      message: expect.stringContaining("too large to send"),
    });
  });

  test("a call fails at once if the outbound queue has no room for its reply", async () => {
    const shells = new Shells("full");
    const a = await shells.start("a");
    const b = await shells.start("b", { limits: { outboundBytes: 20_000 } });
    const other = a.spawn();
    const callee = b.spawn((length) => {
      for (;;) {
        try {
          b.send(other, "x".repeat(1_000));
        } catch {
          return "y".repeat(length as number);
        }
      }
    });
    const cause = await causeOf(shells, a.call(callee, 1_000));
    expect(cause).toMatchObject({ name: "LimitExceededError", code: "LIMIT_EXCEEDED" });
    expect(cause).toHaveProperty("unsentAnswer", "outboxFull");
    expect((cause as Error).message).toMatch(
      /^The answer has 1003 bytes, .* \(limits\.outboundBytes is 20000\)\.$/,
    );
  });
});

describe("reconnecting to a bus with a smaller payload limit", () => {
  const setUp = async () => {
    const shells = new Shells("less than before");
    const [a, b] = await shells.startAll("a", "b");
    /** Reconnects after 100 ms with a smaller payload limit, and returns the error that `call` then fails with. */
    const reconnect = async (name: string, call: Promise<unknown>) => {
      await shells.run(100);
      shells.network.maxPayload = 4_096;
      shells.network.reconnect(name);
      const error = await shells.until(
        call.catch((thrown: unknown) => thrown),
        3_000,
      );
      await shells.run(1_000);
      expect(b.stats()).toMatchObject({ bugs: 0, messages: { malformed: 0, repliesDropped: 0 } });
      return error;
    };
    return { a, b, reconnect, shells };
  };
  const options = { timeoutMs: 60_000 };

  test("a queued call fails at once if it exceeds the payload limit after a reconnect", async () => {
    const { a, b, reconnect, shells } = await setUp();
    shells.network.disconnect("a");
    const call = a.call(b.spawn(), "x".repeat(50_000), options);
    const error = await reconnect("a", call);
    expect(error).toBeInstanceOf(LimitExceededError);
    expect(error).toMatchObject({ limit: "messageBytes", allowed: expect.any(Number) });
    expect(a.stats().pendingCalls).toBe(0);
  });

  test.each<[string, () => unknown, RegExp]>([
    ["the reply", () => "x".repeat(50_000), /^The answer .* 50003 bytes/],
    ["the handler's error", () => Promise.reject(new Error("x".repeat(50_000))), /too large to send/],
  ])(
    "a call fails at once if a reconnect lowers the payload limit below the size of %s",
    async (what, handler, words) => {
      const { a, b, reconnect, shells } = await setUp();
      const callee = b.spawn(async () => {
        await new Promise<void>((resolve) => shells.clock.after(50, resolve));
        return handler();
      });
      const call = a.call(callee, "", options);
      await shells.run(20);
      shells.network.disconnect("b");
      const error = await reconnect("b", call);
      expect(error).toBeInstanceOf(CallFailedError);
      expect((error as CallFailedError).cause).toMatchObject({ message: expect.stringMatching(words) });
      expect(Object(error).cause.unsentAnswer).toBe(what === "the reply" ? "tooLargeForBus" : undefined);
    },
  );
});
