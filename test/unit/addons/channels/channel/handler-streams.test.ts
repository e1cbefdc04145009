import { once } from "node:events";
import { expect, test } from "vitest";
import { z } from "zod";
import type { Context, User } from "../../../../../src/channels.ts";
import { ok, twoServers } from "../../../../support/channels/channels-joins.ts";

type Feed = Context<User, { news: Record<string, unknown> }>;

/** Every user refers to this object, as if the program kept it in memory. */
const access = {
  roles: ["admin"],
  scopes: new Set(["audit"]),
  teams: new Map([["shop", { isOwner: true }]]),
};
Object.assign(access, { cycle: access, method() {} });

/** A token is a role, a number, and optionally the name of a field for that number. */
function userWith(token = "") {
  const [role, number, field] = token.split(" ");
  return { id: "ann", role, access, expiresMs: Date.now() + 60_000, ...(field && { [field]: number }) };
}
const world = twoServers({ connect: ({ token }) => userWith(token) });
const Any = z.looseObject({});
const RESTARTED = [["phx_error", { reason: "crashed" }]];

/** Joins as a member, whose first event comes before any renewal. */
async function joinFeed() {
  const contexts: Feed[] = [];
  world.here.app.channel("feed", {
    join: () => true,
    accepts: { ping: Any, follow: Any, watch: Any, wait: Any },
    emits: { news: Any },
    on: {
      ping() {},
      follow: (_input, context) => void contexts.push(context),
      watch: async (_input, { signal }) => signal.throwIfAborted(),
      wait: async (_input, { signal }) => void (await once(signal, "abort")),
    },
  });
  const { push, send, take } = await world.join("feed", { user: userWith("member") });
  const ask = async (event: string): Promise<void> => {
    push(event);
    expect(await take()).toEqual([ok()]);
  };
  /** Returns the frames that follow the reply to the renewal. */
  const renew = async (token: string) => {
    send(null, "9", "phoenix", "renew", { token });
    const [reply, ...frames] = await take();
    expect(reply).toMatchObject(ok());
    return frames;
  };
  const pushNews = async () => {
    await contexts[0]?.push("news", {});
    return take();
  };
  await ask("ping");
  return { ask, push, pushNews, renew, take };
}

test("an event handler can keep pushing to its client after a token renewal that leaves the role unchanged", async () => {
  const { ask, pushNews, renew } = await joinFeed();
  await renew("admin 1");
  await ask("follow");
  await ask("watch");
  expect([await renew("admin 2"), await pushNews()]).toEqual([[], [["news", {}]]]);
});

test("a channel with a long-running handler restarts when the user's role changes back to an earlier one", async () => {
  const { push, renew, take } = await joinFeed();
  await renew("admin 1");
  push("wait");
  await take();
  expect(await renew("member 2")).toContainEqual(RESTARTED[0]);
});

test("a channel restarts rather than deliver a message from a handler started under the user's previous role", async () => {
  const { ask, pushNews, renew } = await joinFeed();
  await renew("admin 1");
  await ask("follow");
  expect([await renew("member 2"), await pushNews()]).toEqual([[], RESTARTED]);
});

test("a change of the user's role restarts a channel for a finished handler that took its signal", async () => {
  const { ask, pushNews, renew } = await joinFeed();
  await ask("watch");
  await ask("follow");
  expect([await pushNews(), await renew("guest 1")]).toEqual([[["news", {}]], RESTARTED]);
});

test.each(["iat", "exp", "nbf", "jti"])("a new %s does not count as a change of the user", async (field) => {
  const { ask, renew } = await joinFeed();
  await ask("watch");
  expect([await renew(`member 1 ${field}`), await renew(`member 2 ${field}`)]).toEqual([[], []]);
  expect(await renew("member 3 scope")).toEqual(RESTARTED);
});

test.each([
  ["an array", () => access.roles.pop()],
  ["a set", () => access.scopes.clear()],
  ["an object in a map", () => Object.assign(access.teams.get("shop") ?? {}, { isOwner: false })],
])("a change in place to %s counts as a change of the user", async (_, demote) => {
  const { ask, renew } = await joinFeed();
  await ask("watch");
  expect(await renew("member 1")).toEqual([]);
  demote();
  expect(await renew("member 2")).toEqual(RESTARTED);
});
