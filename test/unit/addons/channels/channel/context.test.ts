import { expect, test } from "vitest";
import { z } from "zod";
import { serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

/** Returns the contexts of a join and of two events. */
async function collectContexts(): Promise<{ readonly signal: AbortSignal }[]> {
  const shells = new Shells("context");
  const served = serveWithoutSockets(await shells.start("a"));
  const contexts: { readonly signal: AbortSignal }[] = [];
  served.app.channel("notes", {
    join: (context) => contexts.push(context) > 0,
    accepts: { save: z.object({}) },
    on: { save: (_input, context) => void contexts.push(context) },
  });
  const { send } = served.connect();
  for (const event of ["phx_join", "save", "save"]) {
    send("1", "1", "notes", event, {});
    await shells.run(200);
  }
  await expect.poll(() => contexts.length).toBe(3);
  return contexts;
}

test("all channel handler contexts share one getter function for their abort signal", async () => {
  const getters = (await collectContexts()).map(
    (each) => Object.getOwnPropertyDescriptor(each, "signal")?.get,
  );
  expect([...new Set(getters)]).toEqual([expect.any(Function)]);
});

test("a channel handler's context keeps its abort signal when it is copied, extended or proxied", async () => {
  for (const context of await collectContexts()) {
    expect(context.signal).toBeInstanceOf(AbortSignal);
    for (const derived of [{ ...context }, Object.create(context), new Proxy(context, {})])
      expect(derived.signal).toBe(context.signal);
  }
});

test("a channel handler's context keeps its abort signal behind a proxy that wraps functions", async () => {
  for (const context of await collectContexts()) {
    const traced = new Proxy(context, {
      get(target, key, receiver) {
        const value = Reflect.get(target, key, receiver);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    expect(traced.signal).toBe(context.signal);
  }
});
