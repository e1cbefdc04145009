import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import type { Channels, Route, User } from "../../../../src/channels.ts";
import { defineObject } from "../../../../src/index.ts";

/* The compiler checks `expectTypeOf` and `@ts-expect-error` when the project is type-checked. These functions never run. */

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: {},
  reads: { count: (state) => state.count },
});
const Line = z.object({ line: z.string() });
const Status = z.object({ status: z.enum(["here", "away"]), since: z.number().default(0) });
const join = () => true;

function define(channels: Channels<User, never>) {
  return channels
    .channel("bare", { join })
    .channel("room:*", {
      history: true,
      recent: 20,
      presence: Status,
      accepts: { say: Line },
      emits: { said: Line },
      join({ track }) {
        track({ status: "here" });
        // @ts-expect-error
        track({ status: "asleep" });
        return true;
      },
      on: {
        say({ line }, { broadcastFrom, track }) {
          track({ status: "away" });
          // @ts-expect-error
          track({});
          void broadcastFrom("said", { line });
          // @ts-expect-error
          void broadcastFrom("said", { line: 1 });
          // @ts-expect-error
          void broadcastFrom("shouted", { line });
          return line.length;
        },
      },
    })
    .live("counter:*", Counter, {
      read: "count",
      presence: Status,
      join({ track }) {
        track({ status: "here" });
        // @ts-expect-error
        track({ status: 1 });
        return true;
      },
    });
}

type App = ReturnType<typeof define>;

test("a channel route's type reflects its presence metadata, handler results and declared events", () => {
  type Meta = { status: "here" | "away"; since: number };
  expectTypeOf<Route<App["routes"], "room:1">["presence"]>().toEqualTypeOf<Meta>();
  expectTypeOf<Route<App["routes"], "counter:1">["presence"]>().toEqualTypeOf<Meta>();
  expectTypeOf<Route<App["routes"], "room:1">["on"]["say"]>().returns.toEqualTypeOf<number>();
  expectTypeOf<keyof Route<App["routes"], "bare">["input" | "emits"]>().toBeNever();
});

test("misuses of a channel route's options do not compile", () => {
  expectTypeOf((app: App) => {
    // @ts-expect-error
    app.channel("a", { join, accepts: { say: Line } });
    // @ts-expect-error
    app.channel("a", { join, accepts: { say: Line }, on: {} });
    // @ts-expect-error
    app.channel("a", { join, accepts: { say: Line }, on: { say: (input: { count: number }) => input } });
    // @ts-expect-error
    app.channel("a", { join, recent: 5 });
    // @ts-expect-error
    app.channel("a", { join, presence: z.string() });
    // @ts-expect-error
    app.channel("a", { join: ({ push }) => push("said", {}).then(join) });
    // @ts-expect-error
    app.live("a", Counter, { read: "count", join: ({ track }) => track({}) === undefined });
    app.live("a", Counter, { read: "count", presence: true, join: ({ track }) => track({}) === undefined });
  }).toBeFunction();
});

test("misuses of a channel's send() and remove() do not compile", () => {
  expectTypeOf((app: App) => {
    void app.to("room:1").send("ann", "said", { line: "hi" });
    app.to("room:1").remove("ann");
    app.to("counter:1").remove("ann", "Goodbye.");
    // @ts-expect-error
    void app.to("room:1").send("ann", "said", { line: 1 });
    // @ts-expect-error
    void app.to("room:1").send("ann", "shouted", { line: "hi" });
    // @ts-expect-error
    void app.to("counter:1").send("ann", "said", { line: "hi" });
    // @ts-expect-error
    void app.to("bare").broadcast("said", {});
    // @ts-expect-error
    app.to("room:1").remove({ id: "ann" });
    // @ts-expect-error
    app.to("hall:1").remove("ann");
  }).toBeFunction();
});
