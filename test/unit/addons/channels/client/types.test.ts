import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import type { Channels, User } from "../../../../../src/channels.ts";
import { connect, type Presences, type Store } from "../../../../../src/channels-client.ts";
import { defineObject } from "../../../../../src/index.ts";

const Sheet = defineObject("sheet", { state: () => ({}), calls: {}, reads: { title: () => "" } });

const addRoutes = (app: Channels<User, never>) =>
  app
    .channel("plain", { join: () => true, presence: true })
    .channel("typed", { join: () => true, presence: z.object({ mood: z.string() }) })
    .live("sheet:*", Sheet, { join: () => true, read: "title", presence: z.object({ row: z.number() }) });

test("the browser client's presence lists have the type of the route's metadata", () => {
  const client = connect<ReturnType<typeof addRoutes>>("/socket");
  expectTypeOf(client.channel("plain").get().value).toEqualTypeOf<Presences | undefined>();
  expectTypeOf(client.channel("typed").get().value).toEqualTypeOf<Presences<{ mood: string }> | undefined>();
  expectTypeOf(client.live("sheet:1").presence).toEqualTypeOf<Required<Store<Presences<{ row: number }>>>>();
  expectTypeOf(client.live("sheet:1").initial().reason).toEqualTypeOf<string | undefined>();
});

test("a custom implementation of the browser client's Store type needs only get and subscribe", () => {
  expectTypeOf<Pick<Store<number>, "get" | "subscribe">>().toExtend<Store<number>>();
});
