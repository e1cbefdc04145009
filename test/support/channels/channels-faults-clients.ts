import { immutableJSONPatch, type JSONPatchDocument } from "immutable-json-patch";
import type { Channel } from "phoenix";
import { WebSocket } from "ws";
import { type ChannelError, connect } from "../../../src/channels-client.ts";
import { pause } from "../eventually.ts";
import { type FaultsApp, LEDGER, LOBBY, ROOM } from "./channels-faults-app.ts";
import { PhoenixClient, PresenceView } from "./phoenix-client.ts";

/** The interval between a client's rounds of requests. It limits the test's CPU time. */
const PACE_MS = 400;

export interface Request {
  readonly text: string;
  outcome: "pending" | "ok" | "none" | "unsaved" | "unknown";
  /** For a successful call, the entry's index in the ledger. */
  index?: unknown;
  /** For a successful call, the ledger value that the client showed at that moment, unless it was stale. */
  shown?: readonly string[] | undefined;
}

/** A client of the chat room and the ledger that records everything it sends and receives. */
export abstract class RecordingClient implements Disposable {
  readonly lines: string[] = [];
  readonly values: (readonly string[])[] = [];
  readonly says: Request[] = [];
  readonly calls: Request[] = [];
  resets = 0;
  /** The ledger value that the client shows. Undefined while it is stale. */
  live: readonly string[] | undefined;

  constructor(readonly name: string) {}

  protected abstract say(line: string): Promise<unknown>;
  protected abstract add(entry: string): Promise<unknown>;
  abstract [Symbol.dispose](): void;

  /** Sends until the signal aborts, and resolves when all requests have settled. */
  async work(signal: AbortSignal): Promise<void> {
    const repeat = async (round: () => Promise<unknown>): Promise<void> => {
      while (!signal.aborted) await Promise.all([round(), pause(PACE_MS)]);
    };
    const call = () => this.#record(this.calls, (entry) => this.add(entry));
    await Promise.all([
      repeat(() => this.#record(this.says, (line) => this.say(line))),
      repeat(() => Promise.all([call(), call()])),
    ]);
  }

  protected show(value: readonly string[] | undefined): void {
    this.live = value;
    if (value !== undefined) this.values.push(value);
  }

  async #record(requests: Request[], send: (text: string) => Promise<unknown>): Promise<void> {
    const request: Request = { text: `${this.name}:${requests.length}`, outcome: "pending" };
    requests.push(request);
    try {
      request.index = await send(request.text);
      request.shown = this.live;
      request.outcome = "ok";
    } catch (error) {
      request.outcome = (error as ChannelError).outcome;
    }
  }
}

/** A recording client built on `rollcall/channels/client`. */
export class RollcallRecordingClient extends RecordingClient {
  readonly #client;

  constructor(name: string, url: string) {
    super(name);
    this.#client = connect<FaultsApp>(url, { token: () => name, transport: WebSocket });
    const room = this.#client.channel(ROOM);
    room.on("said", ({ line }) => this.lines.push(line));
    room.on("reset", () => this.resets++);
    this.#client
      .live(LEDGER)
      .subscribe(({ status, value }) => this.show(status === "live" ? value : undefined));
  }

  protected say(line: string): Promise<unknown> {
    return this.#client.channel(ROOM).push("say", { line });
  }

  protected add(entry: string): Promise<unknown> {
    return this.#client.live(LEDGER).calls.add(entry);
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}

/** A recording client built on the `phoenix` package. It never retries a call. It is also present in the lobby. */
export class PhoenixRecordingClient extends RecordingClient {
  /** The lobby's broadcasts, which have no history. */
  readonly shouts: string[] = [];
  /** How often the client had to join the lobby again. */
  lobbyRejoins = 0;
  readonly presences: PresenceView;
  readonly #lobby: Channel;
  readonly #client: PhoenixClient;
  readonly #room: Channel;
  readonly #ledger: Channel;

  constructor(name: string, url: string) {
    super(name);
    this.#client = new PhoenixClient(url, "websocket", {
      params: { token: name },
      reconnectAfterMs: () => 100,
    });
    let since: unknown;
    this.#room = this.#client.socket.channel(ROOM, () => ({ since }));
    this.#room.onMessage = (_event, payload) => {
      since = payload?._cursor ?? since;
      return payload;
    };
    this.#room.on("said", ({ line }) => void this.lines.push(line));
    this.#room.on("reset", () => void this.resets++);
    this.#room.join();
    this.#ledger = this.#client.socket.channel(LEDGER);
    this.#ledger.on("value", ({ value }) => this.show(value));
    this.#ledger.on("patch", ({ ops }) => this.show(immutableJSONPatch(this.live, ops as JSONPatchDocument)));
    this.#ledger.on("stale", () => this.show(undefined));
    this.#ledger.onError(() => this.show(undefined));
    this.#ledger.join();
    this.#lobby = this.#client.socket.channel(LOBBY);
    this.#lobby.on("shouted", ({ line }) => void this.shouts.push(line));
    this.#lobby.onError(() => {
      this.lobbyRejoins += 1;
    });
    this.presences = new PresenceView(this.#lobby);
    this.#lobby.join();
  }

  get isInLobby(): boolean {
    return this.#lobby.state === "joined";
  }

  shout(line: string): Promise<unknown> {
    return push(this.#lobby, "shout", { line });
  }

  protected say(line: string): Promise<unknown> {
    return push(this.#room, "say", { line });
  }

  protected add(entry: string): Promise<unknown> {
    return push(this.#ledger, "call", { name: "add", input: entry, id: entry });
  }

  [Symbol.dispose](): void {
    this.#client[Symbol.dispose]();
  }
}

/** Pushes an event, and rejects as soon as the connection fails. `phoenix` alone would wait for its timeout. */
function push(channel: Channel, event: string, payload: object): Promise<unknown> {
  if (channel.state !== "joined") return Promise.reject({ outcome: "none" });
  return new Promise((resolve, reject) => {
    const fail = (response: object): void => {
      channel.off("phx_error", listener);
      reject({ outcome: "unknown", ...response });
    };
    const listener = channel.on("phx_error", () => fail({}));
    channel
      .push(event, payload)
      .receive("ok", ({ value }) => {
        channel.off("phx_error", listener);
        resolve(value);
      })
      .receive("error", fail)
      .receive("timeout", () => fail({}));
  });
}
