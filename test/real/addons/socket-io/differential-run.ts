import { inspect, isDeepStrictEqual } from "node:util";
import type { Namespace, Socket } from "socket.io";
import type { Socket as ClientSocket } from "socket.io-client";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { next, range, roundTrip, type SocketIoFixture, type TestServer } from "./fixture.ts";

export const CLIENTS = 4;

/** `idOf` stands for the current socket id of a client. */
export type Room = string | number | null | undefined | { readonly idOf: number };
type Target = { readonly to: readonly Room[]; readonly except: readonly Room[] };

/** A step of a client's socket is skipped unless that client is connected, so any part of a program is a program. */
export type Step =
  | { readonly kind: "join" | "leave"; readonly client: number; readonly room: Room }
  | { readonly kind: "socket.emit" | "setData" | "goAway"; readonly client: number }
  | ({ readonly kind: "broadcast"; readonly client: number } & Target)
  | { readonly kind: "reconnect"; readonly client: number; readonly server: number }
  | ({ readonly kind: "socketsJoin" | "socketsLeave"; readonly server: number; readonly room: Room } & Target)
  | ({
      readonly kind: "emit" | "emitWithAck" | "fetchSockets" | "disconnectSockets";
      readonly server: number;
    } & Target);

export type Host = Pick<TestServer, "io" | "port">;

export class Difference extends Error {}

export const show = (value: unknown): string =>
  inspect(value, { depth: null, compact: true, breakLength: Number.POSITIVE_INFINITY });

interface Member {
  readonly client: ClientSocket;
  /** The numbers of the steps whose events it has received. */
  readonly heard: unknown[];
  socket: Socket;
  server: number;
}

interface Absence {
  /** How many events the client had when it went away. */
  readonly heard: number;
  /** The rooms of the events that it has missed. */
  readonly rooms: Set<unknown>;
  hasLeftOne: boolean;
}

/** One namespace on one or more servers, and its clients. */
class Site {
  readonly members: Member[] = [];
  readonly #hosts: readonly Host[];
  readonly #name: string;
  /** Names for socket ids that are the same on both sites. */
  readonly #names = new Map<unknown, string>();

  constructor(hosts: readonly Host[], name: string) {
    this.#hosts = hosts;
    this.#name = name;
    for (const { io } of hosts)
      io.of(name).on("connection", (socket) => {
        socket.on("flush", (done) => done());
        // A client cannot recover before its first event.
        if (!socket.recovered) socket.emit("welcome");
      });
  }

  host(server: number): Host {
    return this.#hosts[server % this.#hosts.length] as Host;
  }

  namespace(server: number): Namespace {
    return this.host(server).io.of(this.#name);
  }

  member(client: number): Member {
    return this.members[client] as Member;
  }

  async add(fixture: SocketIoFixture, server: number, isAway: () => boolean): Promise<void> {
    const index = this.members.length;
    const { client, heard } = fixture.client(this.host(server).port, this.#name);
    client.on("ask", (step, answer) => {
      if (!isAway()) heard.push(step);
      answer(isAway() ? "away" : `client ${index}`);
    });
    this.members.push({ client, heard, server, socket: await this.#accepted(client, index, server) });
  }

  async connect(index: number, server: number): Promise<void> {
    const { client } = this.member(index);
    Object.assign(client.io, { uri: `http://127.0.0.1:${this.host(server).port}` });
    const socket = await this.#accepted(client.connect(), index, server);
    Object.assign(this.member(index), { server, socket });
  }

  /** Ends the connection as a network failure does. */
  async drop(index: number): Promise<void> {
    const { client, socket } = this.member(index);
    const { engine } = client.io;
    engine.close();
    await eventually(() => engine.readyState === "closed" && !socket.connected);
  }

  /** Resolves when the client has everything that its server has sent. */
  async flush(index: number): Promise<void> {
    const { client, socket } = this.member(index);
    if (socket.connected) await client.emitWithAck("flush");
    else await eventually(() => client.io.engine.readyState === "closed");
  }

  rooms(rooms: readonly Room[]): string[] {
    const resolve = (room: Room) =>
      room && typeof room === "object" ? this.member(room.idOf).socket.id : room;
    return rooms.map(resolve) as string[];
  }

  describe({ data, id, rooms }: Pick<Socket, "data" | "id" | "rooms">): string {
    const nameOf = (room: unknown): string => this.#names.get(room) ?? show(room);
    return `${nameOf(id)} in [${Array.from(rooms, nameOf).sort().join(", ")}] with ${show(data)}`;
  }

  select(from: Pick<Namespace, "to">, { except, to }: Target): ReturnType<Namespace["to"]> {
    return from.to(this.rooms(to)).except(this.rooms(except));
  }

  /** Makes the step's call, unless the step needs a wait. */
  call(step: Step, number: number): void {
    const rooms = this.rooms("room" in step ? [step.room] : []);
    if ("client" in step) {
      const { socket } = this.member(step.client);
      if (step.kind === "join") void socket.join(rooms);
      if (step.kind === "leave") void socket.leave(rooms[0] as string);
      if (step.kind === "setData") socket.data[`step${number}`] = [number];
      if (step.kind === "socket.emit") socket.emit("say", number);
      if (step.kind === "broadcast") this.select(socket.broadcast, step).emit("say", number);
      return;
    }
    const selected = this.select(this.namespace(step.server), step);
    if (step.kind === "emit") selected.emit("say", number);
    if (step.kind === "socketsJoin" || step.kind === "socketsLeave") selected[step.kind](rooms);
    if (step.kind === "disconnectSockets") selected.disconnectSockets(number % 2 === 0);
  }

  async #accepted(client: ClientSocket, index: number, server: number): Promise<Socket> {
    await next(client, "connect");
    await client.emitWithAck("flush");
    const socket = this.namespace(server).sockets.get(client.id ?? "") as Socket;
    if (!this.#names.has(socket.id)) this.#names.set(socket.id, `id ${this.#names.size} (client ${index})`);
    return socket;
  }
}

/**
 * Runs a program on the reference, one server with Socket.IO's own adapter, and on a cluster with ours.
 *
 * `recovered` means that the client got everything that it would have got had it stayed connected. Socket.IO's own recovery does
 * less: it applies no `socketsJoin` to absent clients, and replays by the rooms at the disconnect. So the reference's client stays
 * connected while its twin is away, and is only left out of acknowledgements and `fetchSockets`.
 */
export class DifferentialRun implements Disposable {
  /** What the program has exercised. */
  readonly reached = { events: 0, replayed: 0, moved: 0, refused: 0, answers: 0 };
  readonly #fixture: SocketIoFixture;
  readonly #reference: Site;
  readonly #cluster: Site;
  readonly #absences = new Map<number, Absence>();
  /** The server of the last step. */
  #server = 0;

  constructor(fixture: SocketIoFixture, reference: Host, cluster: readonly Host[]) {
    const name = `/${crypto.randomUUID()}`;
    this.#fixture = fixture;
    this.#reference = new Site([reference], name);
    this.#cluster = new Site(cluster, name);
  }

  /** @throws Difference */
  async run(program: readonly Step[]): Promise<void> {
    for (const client of range(CLIENTS))
      await Promise.all([
        this.#reference.add(this.#fixture, 0, () => this.#absences.has(client)),
        this.#cluster.add(this.#fixture, client, () => false),
      ]);
    await Promise.all(range(CLIENTS).map((server) => roundTrip(this.#cluster.host(server))));
    for (const [number, step] of program.entries()) {
      const server = "server" in step ? step.server : this.#cluster.member(step.client).server;
      const needsWait = ["goAway", "reconnect", "emitWithAck", "fetchSockets"].includes(step.kind);
      // Calls on one server follow each other in the same tick. Between servers, the adapter promises no order.
      if (needsWait || this.#cluster.host(server) !== this.#cluster.host(this.#server))
        await this.#settle(server);
      if (step.kind === "reconnect") await this.#reconnect(step.client, server);
      else if ("client" in step && !this.#isConnected(step.client)) continue;
      else if (step.kind === "goAway") await this.#goAway(step.client);
      else if (step.kind === "emitWithAck" || step.kind === "fetchSockets") await this.#ask(step, number);
      else this.#call(step, number);
    }
    await this.#settle(this.#server);
    for (const client of [...this.#absences.keys()]) await this.#reconnect(client, this.#server);
    await Promise.all(range(CLIENTS).map((client) => this.#compareEvents(client)));
    for (const { heard } of this.#cluster.members) this.reached.events += heard.length;
  }

  [Symbol.dispose](): void {
    for (const { client } of [...this.#reference.members, ...this.#cluster.members]) client.close();
  }

  #isConnected(client: number): boolean {
    return !this.#absences.has(client) && this.#reference.member(client).socket.connected;
  }

  /** Waits until the earlier steps have taken effect everywhere, and this server knows their results. */
  async #settle(server: number): Promise<void> {
    await roundTrip(this.#cluster.host(this.#server));
    if (server !== this.#server) await roundTrip(this.#cluster.host(server));
    this.#server = server;
    for (const client of range(CLIENTS)) if (!this.#absences.has(client)) this.#compareSockets(client);
  }

  /** Also notes whether an absent client leaves a room whose events it has missed. */
  #call(step: Step, number: number): void {
    const reference = this.#reference;
    const target = "to" in step ? reference.rooms(step.to) : [];
    if (step.kind === "socket.emit") target.push(reference.member(step.client).socket.id);
    for (const [client, { rooms }] of this.#absences) {
      const { socket } = reference.member(client);
      socket.offAnyOutgoing().onAnyOutgoing((event) => {
        if (event === "say") for (const room of target) if (socket.rooms.has(room)) rooms.add(room);
      });
    }
    reference.call(step, number);
    this.#cluster.call(step, number);
    for (const [client, absence] of this.#absences)
      for (const room of absence.rooms)
        if (!reference.member(client).socket.rooms.has(room as string)) absence.hasLeftOne = true;
  }

  async #ask(step: Step & Target & { server: number }, number: number): Promise<void> {
    const answersOf = async (site: Site): Promise<string[]> => {
      const selected = site.select(site.namespace(step.server), step).timeout(WAIT_TIMEOUT_MS);
      if (step.kind === "emitWithAck") return selected.emitWithAck("ask", number);
      const away = Array.from(this.#absences.keys(), (client) => this.#reference.member(client).socket.id);
      return (await selected.fetchSockets()).map((found) =>
        away.includes(found.id) ? "away" : site.describe(found),
      );
    };
    const [expected, actual] = await Promise.all([answersOf(this.#reference), answersOf(this.#cluster)]);
    compare(
      `the result of step ${number}`,
      expected.filter((answer) => answer !== "away").sort(),
      actual.sort(),
    );
    this.reached.answers += actual.length;
  }

  async #goAway(client: number): Promise<void> {
    await this.#compareEvents(client);
    await this.#cluster.drop(client);
    const heard = this.#reference.member(client).heard.length;
    this.#absences.set(client, { heard, rooms: new Set(), hasLeftOne: false });
  }

  async #reconnect(client: number, server: number): Promise<void> {
    if (this.#isConnected(client)) await this.#goAway(client);
    const [twin, member] = [this.#reference.member(client), this.#cluster.member(client)];
    const [absence, previous] = [this.#absences.get(client), this.#cluster.host(member.server)];
    if (absence === undefined) await this.#compareEvents(client);
    await Promise.all([this.#reference.flush(client), this.#cluster.connect(client, server)]);
    this.#absences.delete(client);
    const { recovered } = member.socket;
    if (!(absence?.hasLeftOne && twin.socket.connected))
      compare(`\`recovered\` of client ${client}`, twin.socket.connected, recovered);
    if (recovered) {
      // Socket.IO puts a recovered socket into its own room again.
      void twin.socket.join(twin.socket.id);
      this.reached.replayed += twin.heard.length - (absence?.heard ?? 0);
      if (previous !== this.#cluster.host(server)) this.reached.moved += 1;
    } else {
      if (twin.socket.connected) await this.#reference.drop(client);
      if (absence !== undefined) twin.heard.length = absence.heard;
      await this.#reference.connect(client, 0);
      this.reached.refused += 1;
    }
    this.#compareSockets(client);
    await this.#compareEvents(client);
  }

  #compareSockets(client: number): void {
    const [expected, actual] = [this.#reference, this.#cluster].map((site) => {
      const { socket } = site.member(client);
      return socket.connected ? site.describe(socket) : "disconnected";
    });
    compare(`the socket of client ${client}`, expected, actual);
  }

  async #compareEvents(client: number): Promise<void> {
    await Promise.all([this.#reference.flush(client), this.#cluster.flush(client)]);
    const [expected, actual] = [this.#reference.member(client), this.#cluster.member(client)];
    compare(`the steps whose events client ${client} got`, expected.heard, actual.heard);
  }
}

function compare(what: string, expected: unknown, actual: unknown): void {
  if (!isDeepStrictEqual(expected, actual))
    throw new Difference(`${what}: expected ${show(expected)}, got ${show(actual)}`);
}
