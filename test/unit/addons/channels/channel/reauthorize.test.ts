import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import type { Context, User } from "../../../../../src/channels.ts";
import { defineObject } from "../../../../../src/index.ts";
import { failed, ok, refusal, twoServers } from "../../../../support/channels/channels-joins.ts";

const CACHED_EXPIRES_MS = Date.now() + 3_600_000;
const userWith = (role = "") => ({
  id: "ann",
  role,
  expiresMs: role === "cached" ? CACHED_EXPIRES_MS : Date.now() + 60_000,
});
const roleOf = (user: User): string => Object(user).role;
const world = twoServers({ connect: ({ token }) => userWith(token) });
const Any = z.looseObject({});

async function join(topic: string) {
  const client = await world.join(topic, { user: userWith("member") });
  /** Returns the frames that follow the reply to the renewal. */
  const renew = async (token: string) => {
    client.send(null, "9", "phoenix", "renew", { token });
    return (await client.take()).slice(1);
  };
  return { ...client, renew };
}

function addClub(
  onJoin: (context: Context<User, { hello: Record<string, unknown> }>) => boolean | Promise<boolean>,
) {
  const signals: AbortSignal[] = [];
  const app = world.here.app.channel("club", {
    presence: true,
    accepts: { role: Any, become: Any },
    emits: { hello: Any },
    join: onJoin,
    on: {
      role(_input, { signal, user }) {
        signals.push(signal);
        return roleOf(user);
      },
      become: (meta, { track }) => track(meta),
    },
  });
  return { app, signals };
}

test("client events wait while a token renewal reauthorizes the channel, but broadcasts continue", async () => {
  let admit = (): void => {};
  const { app } = addClub(({ push, user }) => {
    void push("hello", { role: roleOf(user) });
    if (roleOf(user) === "member") return true;
    return new Promise((resolve) => {
      admit = () => resolve(true);
    });
  });
  const { push, renew, take } = await join("club");
  expect(await renew("admin")).toEqual([]);
  push("role");
  await app.to("club").broadcast("hello", {});
  expect(await take()).toEqual([["hello", {}]]);
  admit();
  expect(await take()).toEqual([["hello", { role: "admin" }], ok({ value: "admin" })]);
});

test("a token renewal aborts the old join callback's signal before running the callback again", async () => {
  const steps: string[] = [];
  const { signals } = addClub(({ signal }) => {
    signal.addEventListener("abort", () => steps.push("abort"));
    return steps.push("join") > 0;
  });
  const { connection, push, renew, take } = await join("club");
  push("role");
  await renew("member");
  expect([steps, signals[0]?.aborted]).toEqual([["join", "abort", "join"], false]);
  connection.closed();
  await take();
  expect([steps.at(-1), signals[0]?.aborted]).toEqual(["abort", true]);
});

test("a token renewal updates presence only if the join callback sets different metadata", async () => {
  addClub(({ track, user }) => track({ role: roleOf(user) }) === undefined);
  const { push, renew, take } = await join("club");
  push("become", { role: "member", away: true });
  await take();
  expect(await renew("member")).toEqual([]);
  expect(await renew("admin")).toMatchObject([
    ["presence_diff", { joins: { ann: { metas: [{ role: "admin", away: true }] } } }],
  ]);
});

test("presence changes made by an event handler survive a token renewal", async () => {
  let joins = 0;
  addClub(({ track }) => track({ status: "online", since: ++joins }) === undefined);
  const { push, renew } = await join("club");
  push("become", { status: "away" });
  for (const token of ["first", "second"]) await renew(token);
  const [{ phx_ref: _ref, phx_ref_prev: _previous, ...meta } = { phx_ref: "" }] =
    world.here.services.presence.getByKey("club", "ann");
  expect([joins, meta]).toEqual([3, { status: "away" }]);
});

test.each<[string, (hasSeat: boolean) => boolean | Promise<boolean>]>([
  ["returns false", (hasSeat) => hasSeat],
  ["rejects", async (hasSeat) => hasSeat || Promise.reject(refusal("Full."))],
])(
  "a member of a full channel stays in it after a token renewal (join callback %s when full)",
  async (_label, answer) => {
    const { presence } = world.here.services;
    addClub(() => answer(Object.keys(presence.list("club")).length < 1));
    const { push, renew, take } = await join("club");
    push("become", { away: true });
    await renew("admin");
    push("role");
    expect(await take()).toEqual([ok({ value: "admin" })]);
    expect(presence.getByKey("club", "ann")).toMatchObject([{ away: true }]);
    expect((await world.join("club", { user: { id: "bob" } })).first).toMatchObject([
      failed({ reason: "refused" }),
    ]);
  },
);

test("a token renewal clears presence metadata that the join callback no longer sets", async () => {
  addClub(({ track, user }) => roleOf(user) !== "member" || track({ badge: "gold" }) === undefined);
  await (await join("club")).renew("guest");
  expect(world.here.services.presence.getByKey("club", "ann")).toEqual([
    expect.not.objectContaining({ badge: "gold" }),
  ]);
});

test.each([
  [
    "refuses",
    refusal("Banned."),
    [
      failed({ outcome: "none", code: "REFUSED", message: "Banned." }),
      ["refused", { message: "Banned.", renewal: true }],
      ["phx_close", {}],
    ],
  ],
  ["fails", new Error("no database"), [failed({ outcome: "none" }), ["phx_error", { reason: "crashed" }]]],
])(
  "a channel closes if a token renewal does not reauthorize it (join callback %s)",
  async (_label, error, frames) => {
    let fail = (): void => {};
    const { signals } = addClub(({ push, user }) => {
      if (roleOf(user) === "member") return true;
      void push("hello", { secret: 1 });
      return new Promise((_resolve, reject) => {
        fail = () => reject(error);
      });
    });
    const { push, renew, take } = await join("club");
    await renew("banned");
    const failFirst = fail;
    await renew("still banned");
    push("role");
    failFirst();
    // After a refusal, join is asked once more, without the client's presence.
    const before = await take();
    fail();
    const received = [...before, ...(await take())].filter(([event]) => event !== "presence_diff");
    expect([received, signals, world.here.app.stats().channels]).toEqual([frames, [], 0]);
  },
);

test("a token renewal during a channel's first join reruns the join callback with the updated user", async () => {
  let admit = (): void => {};
  const onJoin = vi.fn(({ user }: { user: User }) =>
    roleOf(user) === "member"
      ? new Promise<boolean>((resolve) => {
          admit = () => resolve(true);
        })
      : false,
  );
  addClub(onJoin);
  const { renew, take } = await join("club");
  await renew("banned");
  admit();
  expect((await take()).at(-2)).toEqual(["refused", { renewal: true }]);
});

test("a token renewal resends an object's value only if the user's view of the object changes", async () => {
  const View = defineObject("view", {
    state: () => ({}),
    calls: {},
    reads: { of: (_state, { role }: { role: string }) => role },
  });
  world.b.host(View);
  world.here.app.live("view", View, {
    join: () => true,
    read: "of",
    args: ({ user }) => [{ role: roleOf(user) }],
  });
  const { renew } = await join("view");
  expect(await renew("member")).toEqual([]);
  expect(await renew("admin")).toMatchObject([["value", { value: "admin" }]]);
  expect(world.here.app.stats().liveValues).toBe(1);
});

test("an old join callback cannot push to the client after a token renewal", async () => {
  const greeters: (() => Promise<void>)[] = [];
  addClub(({ push, user }) => greeters.push(() => push("hello", { role: roleOf(user) })) > 0);
  const { renew, take } = await join("club");
  await renew("guest");
  for (const greet of greeters) void greet();
  expect(await take()).toEqual([["hello", { role: "guest" }]]);
});

describe("during a token renewal", () => {
  let proceed = (): void => {};
  const held = <T>(value: T) =>
    new Promise<T>((resolve) => {
      proceed = () => resolve(value);
    });
  const admitsMembers = ({ user }: { user: User }) =>
    roleOf(user) === "member" || new Promise<never>(() => {});

  async function joinOffice() {
    const roles: string[] = [];
    const record = (_input: unknown, { user }: { user: User }) => void roles.push(roleOf(user));
    world.here.app.channel("office", {
      join: admitsMembers,
      accepts: { hold: Any, record: Any, recordChecked: Any.refine(() => held(true)) },
      on: { hold: () => held(undefined), record, recordChecked: record },
    });
    return { ...(await join("office")), roles };
  }

  test("events that a client sent before leaving a channel run with the user's old role", async () => {
    const { push, renew, roles, take } = await joinOffice();
    for (const event of ["hold", "record", "phx_leave"]) push(event);
    await renew("admin");
    proceed();
    await take();
    expect(roles).toEqual(["member"]);
  });

  test("an event being validated during a token renewal is handled with the user's old role", async () => {
    const { push, renew, roles, take } = await joinOffice();
    push("recordChecked");
    await renew("admin");
    proceed();
    await take();
    expect(roles).toEqual(["member"]);
  });

  test("an object is read with the old login until the renewed login is authorized", async () => {
    const View = defineObject("view", {
      state: () => ({}),
      calls: {},
      reads: { of: (_, role: string) => role },
    });
    world.b.host(View);
    world.here.app.live("view", View, {
      join: (visit) => (roleOf(visit.user) === "member" ? held(true) : admitsMembers(visit)),
      read: "of",
      args: ({ user }) => [roleOf(user)],
    });
    const { renew, take } = await join("view");
    await renew("admin");
    proceed();
    expect(await take()).toMatchObject([ok(), ["value", { value: "member" }]]);
  });
});

test("renewing with an unchanged token and user does not rerun the join callback", async () => {
  const onJoin = vi.fn(() => true);
  addClub(onJoin);
  const { renew } = await join("club");
  for (let count = 0; count < 3; count++) await renew("cached");
  expect(onJoin).toHaveBeenCalledTimes(2);
});

describe("long-running event handlers", () => {
  type Feed = Context<User, { hello: Record<string, unknown> }>;
  const restarted = [["phx_error", { reason: "crashed" }]];

  async function follow(handler: (context: Feed) => unknown) {
    world.here.app.channel("feed", {
      join: () => true,
      accepts: { follow: Any },
      emits: { hello: Any },
      on: { follow: (_input, context) => void handler(context) },
    });
    const client = await join("feed");
    client.push("follow");
    await client.take();
    return client;
  }

  test("a token renewal restarts a channel whose handler uses an abort signal only if the user's data changed", async () => {
    const { renew } = await follow(({ signal }) => signal);
    expect([await renew("member"), await renew("guest")]).toEqual([[], restarted]);
    expect(world.here.app.stats()).toMatchObject({ channels: 0, errors: 0 });
  });

  test("a channel restarts if an old handler pushes a message after the user's data has changed", async () => {
    const pushes: Feed["push"][] = [];
    const { renew, take } = await follow(({ push }) => pushes.push(push));
    expect(await renew("member")).toEqual([]);
    await pushes[0]?.("hello", {});
    expect(await take()).toEqual([["hello", {}]]);
    expect(await renew("guest")).toEqual([]);
    await pushes[0]?.("hello", { secret: 1 });
    expect(await take()).toEqual(restarted);
    expect(world.here.app.stats()).toMatchObject({ channels: 0, errors: 0 });
  });

  test("a token renewal that changes the user's role does not restart a broadcast-only channel", async () => {
    const { renew } = await follow(({ broadcast }) => broadcast("hello", {}));
    expect(await renew("guest")).toEqual([]);
  });

  test("an event handler cannot push to the client after a token renewal changes the user's role", async () => {
    const contexts: Feed[] = [];
    const { renew, take } = await follow((context) => contexts.push(context));
    await renew("guest");
    void contexts[0]?.push("hello", { secret: 1 });
    expect([await take(), contexts[0]?.signal.aborted]).toEqual([restarted, true]);
  });
});
