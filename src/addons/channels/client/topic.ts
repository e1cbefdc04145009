import { ChannelError } from "./channel-error.ts";
import type { Connection, Frame, Member } from "./connection.ts";
import { Listeners, notify } from "./listeners.ts";
import type { Reply, Requests } from "./requests.ts";
import { backoffMs, JOIN_MS, LINGER_MS, STABLE_MS, stopwatch, Timer } from "./timing.ts";
import type { Seen, Store } from "./types.ts";

const CLOSED = "The client is closed.";

/** Keeps one topic joined while it has users: listeners, and pending pushes or calls. */
export abstract class Topic<T> implements Member {
  /** What the application gets. */
  abstract readonly handle: object;
  params: Record<string, unknown> = {};
  /** The next join, or the timeout of the current one. */
  protected readonly joinTimer = new Timer();
  protected users = 0;
  protected seen: Seen<T> = { status: "stale" };
  protected readonly store: Store<T> = {
    get: () => this.seen,
    subscribe: (listener) => {
      const unsubscribe = this.listen(this.#subscribers, listener);
      if (this.seen.status !== "stale") notify(listener, this.seen);
      return unsubscribe;
    },
  };
  readonly #subscribers = new Listeners<Seen<T>>();
  readonly #leaveTimer = new Timer();
  #state: "unused" | "waiting" | "joining" | "joined" | "refused" = "unused";
  #joinRef: string | undefined;
  #failures = 0;
  #joinedMs = stopwatch();

  constructor(
    protected readonly connection: Connection,
    private readonly name: string,
    private readonly requests: Requests,
  ) {}

  opened(): void {
    if (this.#state === "waiting") this.join();
  }

  disconnected(code?: number): void {
    if (this.#state === "refused") return;
    this.#failures = 0;
    this.#interrupt(code);
  }

  receive({ join_ref: joinRef, ref, event, payload }: Frame): void {
    if (event === "phx_reply") {
      if (this.#state === "joining" && ref === this.#joinRef) this.#joinReplied(payload);
      else this.requests.receive(ref, payload);
    } else if (joinRef && joinRef !== this.#joinRef) return;
    else if (event === "phx_error" || event === "phx_close") {
      if (this.#joinRef !== undefined) this.rejoinLater();
    } else if (this.#state === "joined") this.message(event, payload);
  }

  close(): void {
    this.requests.rejectAll("CLOSED", CLOSED);
    this.#leave();
  }

  protected abstract joinParams(): object;
  protected abstract joined(): void;
  protected abstract message(event: string, payload: Record<string, unknown>): void;
  /** Called when the topic is left for lack of users. */
  protected left(): void {}
  /** Called when a topic that has no users, but has not been left yet, gets one. */
  protected resumed(): void {}

  protected listen<V>(listeners: Listeners<V>, listener: (value: V) => void): () => void {
    this.#retain();
    const remove = listeners.add(listener);
    return () => {
      if (remove()) this.#release();
    };
  }

  protected async request(event: string, payload: unknown): Promise<unknown> {
    if (this.connection.isClosed) throw new ChannelError("none", "CLOSED", CLOSED);
    if (this.#state === "refused") throw new ChannelError("none", "REFUSED", this.#refusal());
    const result = this.requests.add(event, encode(payload), () => this.#release());
    this.#retain();
    this.flush();
    return result;
  }

  protected show(seen: Seen<T>): void {
    if (seen.status === this.seen.status && seen.value === this.seen.value) return;
    this.seen = seen;
    this.#subscribers.emit(seen, () => this.seen === seen);
  }

  protected showStale(): void {
    this.show({ ...this.seen, status: "stale" });
  }

  /** Joins now if the connection is open, or else when it opens. The server ends an earlier join of the topic by itself. */
  protected join(): void {
    this.#endJoin("waiting");
    this.requests.interrupt();
    if (this.connection.isOpen) {
      this.#state = "joining";
      this.#joinRef = this.connection.send(this.name, "phx_join", { ...this.params, ...this.joinParams() });
      this.joinTimer.set(JOIN_MS, () => this.rejoinLater());
    }
    this.showStale();
  }

  protected rejoinLater(): void {
    if (this.#state === "joined" && this.#joinedMs() >= STABLE_MS) this.#failures = 0;
    this.#sendLeave();
    this.#interrupt();
    if (this.#state === "waiting") this.joinTimer.set(backoffMs(this.#failures++), () => this.join());
  }

  /** Drops the value, and stops joining until all users have gone and a new one comes. */
  protected refuse(): void {
    this.#endJoin("refused");
    this.requests.rejectAll("REFUSED", this.#refusal());
    this.show({ status: "refused" });
  }

  #joinReplied({ status, response }: Reply): void {
    if (status === "ok") {
      this.joinTimer.clear();
      this.#state = "joined";
      this.#joinedMs = stopwatch();
      this.flush();
      this.joined();
    } else if (response?.reason === "refused" || response?.reason === "unmatched topic") this.refuse();
    else this.rejoinLater();
  }

  flush(): void {
    if (this.#state === "joined" && this.connection.isOpen && !this.connection.isHolding)
      this.requests.flush((event, payload) => this.connection.send(this.name, event, payload, this.#joinRef));
  }

  #retain(): void {
    if (this.users++ > 0 || this.connection.isClosed) return;
    this.#leaveTimer.clear();
    if (this.#state === "unused") {
      this.connection.members.set(this.name, this);
      this.connection.start();
      this.join();
    } else if (this.#state === "joined") this.resumed();
  }

  #release(): void {
    if (--this.users === 0 && !this.connection.isClosed) this.#leaveTimer.set(LINGER_MS, () => this.#leave());
  }

  #leave(): void {
    this.#sendLeave();
    this.#endJoin("unused");
    this.#leaveTimer.clear();
    this.connection.members.delete(this.name);
    this.connection.release();
    this.requests.interrupt();
    this.left();
    if (this.seen.status === "live") this.showStale();
  }

  #sendLeave(): void {
    if (this.#joinRef !== undefined && this.connection.isOpen)
      this.connection.send(this.name, "phx_leave", {}, this.#joinRef);
  }

  #interrupt(closeCode?: number): void {
    if (this.#state === "unused") return;
    this.#endJoin("waiting");
    this.requests.interrupt(closeCode);
    this.showStale();
  }

  #endJoin(state: "unused" | "waiting" | "refused"): void {
    this.#state = state;
    this.#joinRef = undefined;
    this.joinTimer.clear();
  }

  #refusal(): string {
    return `The server refused the topic "${this.name}".`;
  }
}

/** @throws ChannelError if the payload is not a JSON object */
function encode(payload: unknown): string {
  let problem = "It is not an object.";
  try {
    const json: string | undefined = JSON.stringify(payload);
    if (json?.startsWith("{")) return json;
  } catch (error) {
    problem = String(error);
  }
  throw new ChannelError("none", "INVALID_ARGUMENT", `Cannot send the input as JSON. ${problem}`);
}
