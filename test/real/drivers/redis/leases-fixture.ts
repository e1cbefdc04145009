import type { LeaseStore } from "../../../../src/lease/port.ts";
import type { LeaseReply } from "../../../../src/lease/requests.ts";
import { type RedisLeasesOptions, redisLeases } from "../../../../src/redis.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { RedisServer, type RedisServerOptions } from "../../../support/servers/redis-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

const SERVER = 0;

/** The servers, proxies and peers of one test. They are disposed in reverse order. */
export class RedisFixture implements AsyncDisposable {
  readonly #owned: AsyncDisposable[] = [];

  async server(options?: RedisServerOptions): Promise<RedisServer> {
    return this.#own(await RedisServer.start(options));
  }

  async proxy(port: number, ownPort?: number): Promise<TcpProxy> {
    return this.#own(await TcpProxy.start(port, ownPort));
  }

  peer(store: LeaseStore, name = "a"): LeasePeer {
    const peer = new LeasePeer(store, name);
    this.#own({ [Symbol.asyncDispose]: () => peer.close() });
    return peer;
  }

  /** Connects to servers that the store should reject, and returns the warning. */
  async warningOf(urls: string | readonly string[], options?: RedisLeasesOptions): Promise<string> {
    const peer = this.peer(redisLeases(urls, options));
    await eventually(() => peer.warnings.length > 0);
    if (peer.isConnected(SERVER)) throw new Error(`it was taken, with a warning: ${peer.warnings[0]}`);
    return peer.warnings[0] ?? "";
  }

  /** Opens a session on server 0, and initializes the server first if it is new. */
  async member(store: LeaseStore, name = "a"): Promise<SessionClient> {
    const peer = this.peer(store, name);
    const status = await peer.askWithRetry(SERVER, { kind: "status" });
    if (status.kind === "guarded") {
      await peer.ask(SERVER, { kind: "recover", guard: status.guard, floor: 100, first: true });
    }
    const member = new SessionClient(peer, SERVER);
    let reply = await member.open();
    // With a short TTL, this process may have stalled for half of it, and the server then suspends grants briefly.
    await eventually(async () => {
      if (reply.kind === "guarded") reply = await member.open();
      return reply.kind !== "guarded";
    });
    if (reply.kind !== "kept") throw new Error(`no session: ${JSON.stringify(reply)}`);
    return member;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const each of this.#owned.reverse()) await each[Symbol.asyncDispose]();
  }

  #own<T extends AsyncDisposable>(owned: T): T {
    this.#owned.push(owned);
    return owned;
  }
}

export async function guardOf(peer: LeasePeer): Promise<Extract<LeaseReply, { kind: "guarded" }>> {
  const status = await peer.askWithRetry(SERVER, { kind: "status" });
  if (status.kind !== "guarded") throw new Error(`it should keep out, and is ${status.kind}`);
  return status;
}

/** How many times the server has run the cached script since `CONFIG RESETSTAT`. */
export async function runsOf(server: RedisServer): Promise<number> {
  const stats = String(await server.ask("INFO", "commandstats"));
  return Number(/cmdstat_evalsha:calls=(\d+)/.exec(stats)?.[1] ?? 0);
}
