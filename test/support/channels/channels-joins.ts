import { afterEach, beforeEach, vi } from "vitest";
import type { ChannelsOptions, User } from "../../../src/channels.ts";
import type { ClusterNode } from "../../../src/index.ts";
import { fakeRealClock } from "../clocks/fake-real-clock.ts";
import { Shells } from "../clusters/shells.ts";
import { type Served, serveWithoutSockets } from "./channels-connection.ts";

interface JoinOptions {
  readonly served?: Served;
  readonly user?: User;
  readonly params?: object;
  /** Makes it a current client, with this id. Null for an older client. */
  readonly clientId?: string | null;
}

/** Gives each test of a file two nodes that serve channels in memory, in virtual time. */
export function twoServers(options: Partial<ChannelsOptions<User>> = {}) {
  const world = {} as { shells: Shells; a: ClusterNode; b: ClusterNode; here: Served; there: Served };
  beforeEach(async () => {
    world.shells = new Shells("channels");
    [world.a, world.b] = await world.shells.startAll("a", "b");
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
    vi.setSystemTime(world.shells.clock.now().wallMs);
    fakeRealClock();
    world.here = serveWithoutSockets(world.a, options);
    world.there = serveWithoutSockets(world.b, options);
    await world.shells.run(200);
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  /** Returns a client that has asked to join. Its `take` gives the events and payloads since the last call. */
  async function join(topic: string, { clientId = "tab", params = {}, served, user }: JoinOptions = {}) {
    const client = (served ?? world.here).connect(user, clientId !== null);
    if (clientId !== null) client.send(null, "0", "phoenix", "heartbeat", { hello: clientId });
    client.transport.take();
    client.send("1", "1", topic, "phx_join", params);
    await world.shells.run(1_000);
    const take = async (): Promise<unknown[][]> => {
      await world.shells.run(200);
      return client.transport.take().map((frame) => frame.slice(3));
    };
    const push = (event: string, input: unknown = {}): void => client.send("1", "2", topic, event, input);
    return { ...client, push, take, first: await take() };
  }
  return Object.assign(world, { join });
}

export const ok = (response: object = {}) => ["phx_reply", { status: "ok", response }];
export const failed = (response: object) => ["phx_reply", { status: "error", response }];
export const refusal = (message: string) => Object.assign(new Error(message), { code: "REFUSED" });
