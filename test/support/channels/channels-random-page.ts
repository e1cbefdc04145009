import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { WebSocket } from "ws";
import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import { connect, type Seen } from "../../../src/channels-client.ts";
import { type ClusterNode, checked, createPresence, createPubSub, defineObject } from "../../../src/index.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { pause } from "../eventually.ts";
import { loggerTo } from "./channels-fixture.ts";

export const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: checked(z.number(), (self, amount) => (self.state.count += amount)) },
  reads: { view: ({ count }, viewer: string) => ({ count, viewer }) },
});

const PLACES = 4;
const USERS = ["ann", "bob"];
/** The last two are refused: by the server's `join`, and by the client. */
const CODES = ["a", "b", "c", "wrong", "x".repeat(10_000)];
const TROUBLES = ["outage", "login refused", "joins fail", "slow joins", "expired token"] as const;
type Trouble = (typeof TROUBLES)[number];
const ignore = () => {};
const refusal = (message: string) => Object.assign(new Error(message), { code: "REFUSED" });

interface Mount {
  readonly topic: string;
  readonly unmount: () => void;
  /** What its listener was last told. */
  seen: Seen<unknown>;
  /** The messages since its last `reset`. Undefined before the first. */
  lines?: number[];
}

/** One page and its own server, which change at random. A seed fixes the actions, but not their timing. */
export class RandomPage {
  readonly log: string[] = [];
  /** Wrong results, and what the server has logged. */
  readonly faults: string[] = [];
  readonly #node: ClusterNode;
  readonly #presence;
  readonly #random: SeededRandom;
  /** 0 for a page whose connection stays up. A new connection checks every refusal again, and so would hide a missed check. */
  readonly #troubleWeight: number;
  readonly #topics: string[];
  readonly #server = createServer();
  readonly #sockets = new Set<Socket>();
  readonly #app;
  readonly #mounts = new Set<Mount>();
  readonly #codes = new Map<string, string>();
  readonly #banned = new Set<string>();
  readonly #lastLines = new Map<string, number>();
  readonly #requests: Promise<unknown>[] = [];
  #client = connect("http://127.0.0.1/unused");
  #user = "ann";
  #trouble: Trouble | undefined;
  #hasShortToken = false;

  constructor(node: ClusterNode, seed: number) {
    this.#node = node;
    const name = `seed-${seed}`;
    this.#presence = createPresence(createPubSub(node, { name }));
    this.#random = new SeededRandom(`page ${seed}`);
    this.#troubleWeight = seed % 3 === 0 ? 0 : 1;
    this.#topics = [1, 2, 3].flatMap((index) => [`room:${seed}-${index}`, `counter:${seed}-${index}`]);
    this.#app = createChannels(node, {
      name,
      logger: loggerTo(this.faults),
      limits: { channels: PLACES, pollMs: 500 },
      connect: ({ token = "" }) => {
        if (this.#trouble === "login refused") throw refusal("Log in.");
        const [id = "", expiresMs] = token.split(".");
        return { id, expiresMs: Number(expiresMs) };
      },
    })
      .channel("room:*", {
        history: true,
        presence: true,
        join: (visit) => this.#join(`room:${visit.key}`, visit.params),
        accepts: { ping: z.object({ user: z.string() }) },
        emits: { said: z.object({ line: z.number() }) },
        on: {
          ping: (input, { user }) =>
            void (input.user === user.id || this.faults.push("A push ran as another user.")),
        },
      })
      .live("counter:*", Counter, {
        presence: true,
        join: (visit) => this.#join(`counter:${visit.key}`, visit.params),
        read: "view",
        args: ({ user, params }) => [`${user.id} ${params["code"]}`],
        calls: ["add"],
      })
      .attach(this.#server);
    this.#server.on("connection", (socket) => {
      this.#sockets.add(socket.on("close", () => this.#sockets.delete(socket)));
      if (this.#trouble === "outage") socket.destroy();
    });
  }

  /** Takes random steps, and then ends all passing troubles. */
  async run(steps: number): Promise<void> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    const { port } = this.#server.address() as AddressInfo;
    this.#client = connect(`http://127.0.0.1:${port}/socket`, {
      transport: WebSocket,
      token: () => this.#token(),
    });
    for (let step = 0; step < steps; step++) {
      const topic = this.#pick(this.#topics);
      const actions = this.#actions(topic);
      const [name, , act] = this.#pick(
        actions.flatMap((action) => Array<typeof action>(action[1]).fill(action)),
      );
      this.log.push(`${name} ${topic} ${act() ?? ""}`.slice(0, 60));
      const pauseMs = this.#pick([0, 0, 0, 1, 5, 20, 50, 250]);
      if (pauseMs > 0) await pause(pauseMs);
    }
    this.#trouble = undefined;
    this.#hasShortToken = false;
    await Promise.all(this.#requests);
  }

  /** Describes each mounted component that shows something other than the present truth. */
  async outdated(): Promise<string[]> {
    const live = new Set(
      [...this.#mounts].filter(({ seen }) => seen.status === "live").map(({ topic }) => topic),
    );
    const { channels } = this.#app.stats();
    const problems =
      channels === live.size ? [] : [`The server has ${channels} joins for ${live.size} topics.`];
    for (const mount of this.#mounts) {
      const isRight =
        mount.seen.status === "live" ? await this.#isCurrent(mount) : this.#holds(mount, live.size);
      if (!isRight)
        problems.push(`${JSON.stringify(mount)} on ${JSON.stringify(this.#client.connection.get())}`);
    }
    return problems;
  }

  liftBans(): void {
    for (const topic of this.#topics) this.#unban(topic);
  }

  unmountAll(): void {
    for (const mount of this.#mounts) mount.unmount();
  }

  /** What the server keeps for the page. */
  kept(): unknown[] {
    const { channels, histories, liveValues, longPolls, webSockets } = this.#app.stats();
    const presences = this.#topics.flatMap((topic) => Object.keys(this.#presence.list(topic))).length;
    const counts = { channels, histories, liveValues, longPolls, webSockets, presences };
    return Object.entries(counts).filter(([, count]) => count > 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client.close();
    await this.#app.close();
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #actions(topic: string): (readonly [name: string, weight: number, act: () => unknown])[] {
    const mounted = () => [...this.#mounts].find((mount) => mount.topic === topic);
    const trouble = (kind: Trouble | undefined) => () => {
      this.#trouble = kind;
      if (kind === "outage") for (const socket of this.#sockets) socket.destroy();
      if (kind === "login refused") this.#app.disconnect(this.#user);
    };
    return [
      ["mount", 20, () => this.#mount(topic)],
      ["unmount", 20, () => mounted()?.unmount()],
      ["parameters", 12, () => this.#setCode(topic)],
      ["request", 12, () => this.#request(topic)],
      ["change", 12, () => this.#change(topic)],
      ["ban", 8, () => this.#ban(topic)],
      ["unban", 16, () => this.#unban(topic)],
      ["switch user", 2 * this.#troubleWeight, () => this.#switchUser()],
      ["short token", 2 * this.#troubleWeight, () => this.#shortenToken()],
      ...TROUBLES.map((kind) => [kind, this.#troubleWeight, trouble(kind)] as const),
      ["recover", 16 * this.#troubleWeight, trouble(undefined)],
    ];
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.u32() % choices.length] as T;
  }

  #token(): string {
    if (this.#trouble === "expired token") return `${this.#user}.${Date.now() - 1_000}`;
    return `${this.#user}.${Date.now() + (this.#hasShortToken ? 900 : 3_600_000)}`;
  }

  /** It decides before it waits, so that a slow verdict can be outdated. */
  async #join(topic: string, params: Record<string, unknown>): Promise<boolean> {
    if (this.#trouble === "joins fail") throw new Error("failed on purpose");
    const reason = this.#banned.has(topic) ? "Banned." : params["code"] === "wrong" && "Wrong code.";
    if (this.#trouble === "slow joins") await pause(300);
    if (reason) throw refusal(reason);
    return true;
  }

  /** Like a render, it passes the parameters each time. */
  #handles(topic: string) {
    const params = { code: this.#codes.get(topic) ?? "a" };
    return topic.startsWith("room:")
      ? { room: this.#client.channel(topic, params) }
      : { counter: this.#client.live(topic, params) };
  }

  #mount(topic: string): void {
    const { room, counter } = this.#handles(topic);
    const stops: ((() => void) | undefined)[] = [];
    const unmount = () => {
      for (const stop of stops) stop?.();
      this.#mounts.delete(mount);
    };
    const mount: Mount = { topic, unmount, seen: { status: "stale" } };
    this.#mounts.add(mount);
    stops.push(
      room?.subscribe((seen) => (mount.seen = seen)),
      room?.on("reset", () => (mount.lines = [])),
      room?.on("said", (payload) => {
        const [line, last] = [Number(payload["line"]), mount.lines?.at(-1)];
        if (mount.lines === undefined || (last !== undefined && line !== last + 1))
          this.faults.push(`${topic} got the message ${line} after ${last}.`);
        mount.lines?.push(line);
      }),
      counter?.subscribe((seen) => {
        mount.seen = seen;
        const { viewer = this.#user } = (seen.value ?? {}) as { viewer?: string };
        if (!viewer.startsWith(this.#user)) this.faults.push(`${topic} shows the value of another user.`);
      }),
    );
  }

  #setCode(topic: string): string {
    const code = this.#pick(CODES);
    this.#codes.set(topic, code);
    this.#handles(topic);
    return code;
  }

  #request(topic: string): void {
    const { room, counter } = this.#handles(topic);
    // One to a topic over the limit would wait for 10 s.
    if ((room ?? counter).get().status !== "live") return;
    void (room?.push("ping", { user: this.#user }) ?? counter?.calls["add"]?.(1))?.catch(ignore);
  }

  #change(topic: string): void {
    const line = (this.#lastLines.get(topic) ?? 0) + 1;
    this.#lastLines.set(topic, line);
    this.#requests.push(
      topic.startsWith("room:")
        ? this.#app.to(topic as `room:${string}`).broadcast("said", { line })
        : this.#counter(topic).add(1),
    );
  }

  #counter(topic: string) {
    return this.#node.object(Counter, topic.slice("counter:".length));
  }

  #ban(topic: string): void {
    if (this.#showsBan(topic)) return;
    this.#banned.add(topic);
    for (const user of USERS) this.#app.to(topic as `room:${string}`).remove(user, "Banned.");
  }

  /** A page cannot know that a ban has ended, until something mounts after the refusal has reached it. */
  #unban(topic: string): void {
    if (this.#showsBan(topic) && this.#banned.delete(topic)) this.#mount(topic);
  }

  #showsBan(topic: string): boolean {
    const { room, counter } = this.#handles(topic);
    return (room ?? counter).get().reason === "Banned.";
  }

  #switchUser(): void {
    if (this.#pick([true, false])) this.#client.close();
    this.#user = this.#pick(USERS);
    this.#client.reconnect();
  }

  #shortenToken(): void {
    this.#hasShortToken = true;
    this.#app.disconnect(this.#user);
  }

  async #isCurrent({ topic, seen, lines }: Mount): Promise<boolean> {
    const code = this.#codes.get(topic) ?? "a";
    if (this.#banned.has(topic) || code.length > 1) return false;
    const { room, counter } = this.#handles(topic);
    const present = Object.entries((room ?? counter.presence).get().value ?? {});
    if (present.map(([id, { metas }]) => `${id} ${metas.length}`).join() !== `${this.#user} 1`) return false;
    if (room !== undefined)
      return lines !== undefined && [undefined, this.#lastLines.get(topic)].includes(lines.at(-1));
    return (
      JSON.stringify(seen.value) === JSON.stringify(await this.#counter(topic).view(`${this.#user} ${code}`))
    );
  }

  #holds({ topic, seen: { reason = "" } }: Mount, joined: number): boolean {
    if (reason === "Banned.") return this.#banned.has(topic);
    if (reason === "Wrong code.") return this.#codes.get(topic) === "wrong";
    if (reason.includes("joinBytes")) return this.#codes.get(topic) === CODES.at(-1);
    return reason.includes("limits.channels") && joined === PLACES;
  }
}
