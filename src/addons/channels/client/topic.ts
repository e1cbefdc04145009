import { ChannelError } from "./channel-error.ts";
import type { Connection, Member } from "./connection.ts";
import type { Joiner } from "./join-queue.ts";
import { PresenceList } from "./presence.ts";
import { type Reply, Requests } from "./requests.ts";
import type { Frame } from "./socket-link.ts";
import type { State, Use } from "./state.ts";
import { backoffMs, Damper, JOIN_MS, LINGER_MS, STABLE_MS, stopwatch, Timer } from "./timing.ts";

const CLOSED = "The client is closed.";
const TOO_MANY = "Too many topics are joined (limits.channels). This one joins when another is left.";

/**
 * Keeps one topic joined while it has users: listeners, and pending pushes or calls. A refusal stays on show while the topic asks
 * again, because a page that saw `stale` in between would mount its components, and so ask again, for ever.
 */
export abstract class Topic implements Member, Joiner {
  /** What the application gets. */
  abstract readonly handle: object;
  abstract readonly isRoom: boolean;
  /** True if new parameters replace a successful join. */
  rejoins = true;
  protected readonly connection: Connection;
  /** The next join, or the timeout of the current one. */
  protected readonly joinTimer = new Timer();
  protected readonly use: Use = () => {
    if (!this.#isJoinNew || this.#state === "refused") this.#mayHaveAccess = true;
    this.#retain();
    return () => this.#release();
  };
  protected readonly presence = new PresenceList(this.use);
  /** Everything that the handle shows. */
  protected readonly states: Pick<State<unknown>, "seen" | "clear" | "show" | "showStale">[] = [
    this.presence,
  ];
  readonly #name: string;
  readonly #requests: Requests;
  readonly #leaveTimer = new Timer();
  readonly #reviews = new Damper(() => this.#joinIfInDoubt());
  #state: "unused" | "waiting" | "joining" | "joined" | "refused" = "unused";
  #users = 0;
  /** The application's parameters as JSON, and those that the last join had. */
  #params = "{}";
  #sentParams = "{}";
  /** Defined while the server may have a channel for this topic. */
  #joinRef: string | undefined;
  /** True if the last join was to replace a channel. That one remains if the server turns the join away as rate limited. */
  #isReplacing = false;
  /** True from the end of a connection on which it was joined until the next verdict. */
  #wasJoined = false;
  /** True in the turn that sent the join, in which a component adds the rest of its listeners. */
  #isJoinNew = false;
  /** True if a listener or a token came after the last join was sent, which makes a refusal of that join doubtful. */
  #mayHaveAccess = false;
  /** The payload of the last event, if that was `refused`. */
  #farewell: Frame["payload"] | undefined;
  #failures = 0;
  #joinedMs = stopwatch();

  constructor(connection: Connection, name: string) {
    this.connection = connection;
    this.#name = name;
    this.#requests = new Requests(() => (connection.isOpen ? this.presence.seen.reason : undefined));
  }

  get isIdle(): boolean {
    return this.#users === 0;
  }

  /** Called at every render of a page, so it shows nothing, and does nothing if they are the same. */
  setParams(params: object): void {
    const former = this.#params;
    this.#params = JSON.stringify(params);
    // Also if they are those of the join again, because requests may be waiting for another join.
    if (this.#params !== former && (this.isJoined || this.#isInDoubt)) this.#reviews.ask();
  }

  opened(): void {
    if (this.#state === "waiting") this.join();
  }

  renewed(): void {
    this.#mayHaveAccess = true;
    this.review();
  }

  flush(): void {
    const { isHolding, isOpen, link } = this.connection;
    if (!this.isJoined || !isOpen || isHolding) return;
    this.#requests.flush(!this.#hasChanged, link, (event, payload) =>
      link.send(this.#name, event, payload, this.#joinRef),
    );
  }

  disconnected(tooLargeBytes?: number): void {
    if (this.#state === "unused") return;
    // A proxy, or a server that tells no limits. Repeating that request would close each new connection too.
    this.#requests.rejectTooLarge(tooLargeBytes);
    this.#failures = 0;
    const { isJoined } = this;
    this.#vacate("waiting");
    this.#wasJoined = isJoined;
    this.#showNotLive();
  }

  refused(message: string): void {
    this.#requests.rejectAll("REFUSED", message);
  }

  reset(keepsRequests: boolean): (() => void)[] {
    if (!keepsRequests) this.#requests.rejectAll("DISCONNECTED", "The user may have changed.");
    this.#suspend();
    this.forget();
    return this.states.map((state) => state.clear());
  }

  close(): void {
    this.#requests.rejectAll("CLOSED", CLOSED);
    this.#suspend();
    this.#showNotLive();
  }

  receive({ joinRef, ref, event, payload }: Frame): void {
    if (event === "phx_reply") {
      if (this.#state === "joining" && ref === this.#joinRef) this.#joinReplied(payload);
      else this.#requests.receive(ref, payload);
      return;
    }
    if (!this.#joinRef || (joinRef && joinRef !== this.#joinRef)) return;
    // A room may have an event of its own with this name. Only the server's is followed by the close.
    const farewell = this.#farewell;
    this.#farewell = event === "refused" ? payload : undefined;
    if (event === "phx_error" || event === "phx_close") {
      this.#joinRef = undefined;
      if (event === "phx_close" && farewell && this.isJoined) this.#dismissed(farewell);
      else this.rejoinLater();
    } else if (!this.isJoined) return;
    else if (event === "presence_state" || event === "presence_diff") this.presence.receive(event, payload);
    else this.message(event, payload);
  }

  sendJoin(): void {
    this.#sentParams = this.#params;
    this.#mayHaveAccess = false;
    this.#requests.joining();
    const payload = { ...JSON.parse(this.#params), ...this.joinParams() };
    const sent = this.connection.link.send(this.#name, "phx_join", payload);
    if ("problem" in sent) {
      this.#refuse(sent.problem);
      return;
    }
    this.#state = "joining";
    this.#farewell = undefined;
    this.#isReplacing = this.#joinRef !== undefined;
    this.#joinRef = sent.ref;
    this.joinTimer.set(JOIN_MS, () => this.rejoinLater());
    this.#isJoinNew = true;
    void Promise.resolve().then(() => {
      this.#isJoinNew = false;
    });
  }

  /** Requests keep waiting, since the other topics may be joined only for a request each. */
  overflowed(): void {
    this.#showRefused(TOO_MANY);
  }

  leave(): void {
    this.#leaveTimer.clear();
    this.#reviews.cancel();
    this.connection.members.delete(this.#name);
    this.connection.release();
    this.left();
    this.#vacate("unused");
    this.#showNotLive();
  }

  protected get isJoined(): boolean {
    return this.#state === "joined";
  }

  /** True if the application asks for something that only another join can bring. */
  protected get wantsMore(): boolean {
    return false;
  }

  protected abstract joinParams(): object;
  protected abstract joined(): void;
  protected abstract message(event: string, payload: Record<string, unknown>): void;
  /** Drops everything that the server has sent, because the user has lost access or may change. */
  protected abstract forget(): void;
  /** Called when the topic is left for lack of users, or the client is closed. */
  protected left(): void {}
  /** Called when a topic that has no users, but has not been left yet, gets one. */
  protected resumed(): void {}

  protected async request(event: string, payload: unknown): Promise<unknown> {
    if (this.connection.isClosed) throw new ChannelError("none", "CLOSED", CLOSED);
    if (this.#state === "refused" && !this.#isInDoubt)
      throw new ChannelError("none", "REFUSED", this.presence.seen.reason ?? "");
    const result = this.#requests.add(event, encode(payload), this.#hasChanged, () => this.#release());
    this.#retain();
    if (this.isJoined) this.#joinIfInDoubt();
    return result;
  }

  /** Joins when it is this topic's turn on an open connection. The server ends an earlier join of the topic by itself. */
  protected join(): void {
    this.#endJoin("waiting");
    if (this.connection.isOpen) this.connection.joins.add(this);
    this.#showNotLive();
  }

  protected rejoinLater(): void {
    if (this.isJoined && this.#joinedMs() >= STABLE_MS) this.#failures = 0;
    this.#sendLeave();
    this.#endJoin("waiting");
    this.joinTimer.set(backoffMs(this.#failures++), () => this.join());
    for (const state of this.states) state.showStale();
  }

  /** Joins again soon, if there is a reason to. */
  protected review(): void {
    if (this.#isInDoubt) this.#reviews.ask();
  }

  get #hasChanged(): boolean {
    const followsParams = this.rejoins || !this.isJoined;
    return (followsParams && this.#params !== this.#sentParams) || this.wantsMore;
  }

  /** True if the server might answer another join differently. */
  get #isInDoubt(): boolean {
    if (this.#state === "refused") return this.#hasChanged || this.#mayHaveAccess;
    return this.isJoined && this.#hasChanged;
  }

  /** A new join would lose the replies that are due. `#release` comes back after each. */
  #joinIfInDoubt(): void {
    this.flush();
    if (this.#isInDoubt && this.#users > 0 && !this.#requests.isReplyDue) this.join();
  }

  #joinReplied({ status, response: { reason, message } = {} }: Reply): void {
    if (status === "ok") {
      this.joinTimer.clear();
      this.#state = "joined";
      this.#wasJoined = this.#isReplacing = false;
      this.#joinedMs = stopwatch();
      this.review();
      this.flush();
      this.presence.joined();
      this.joined();
      return;
    }
    if (reason !== "rate limited" || !this.#isReplacing) this.#joinRef = undefined;
    // A `join` that limits the seats counts this client's polling presence, until its leave has reached every node.
    if (this.#wasJoined && this.connection.isMoving) this.rejoinLater();
    else if (reason === "too many channels joined") {
      this.#endJoin("waiting");
      this.connection.joins.bounced(this);
    } else if (reason === "refused") this.#refuse(message);
    else if (reason === "unmatched topic")
      this.#refuse(`The server has no route for the topic "${this.#name}".`);
    else this.rejoinLater();
  }

  #dismissed({ message, renewal }: Frame["payload"]): void {
    this.#mayHaveAccess = false;
    // A renewal judges the parameters of the last join, which may hold a ticket that the page has replaced since.
    if (renewal && this.#params !== this.#sentParams) this.join();
    else this.#refuse(message);
  }

  /** Drops the values, and stops joining until there is a doubt or a new connection. */
  #refuse(message: unknown): void {
    const reason = String(message ?? `The server refused the topic "${this.#name}".`);
    this.#requests.rejectAll("REFUSED", reason, this.#hasChanged);
    this.forget();
    this.#vacate("refused");
    this.review();
    if (this.#state === "refused") this.#showRefused(reason);
  }

  #retain(): void {
    this.#leaveTimer.clear();
    const wasIdle = this.#users++ === 0;
    if (this.#state === "unused") {
      this.connection.members.set(this.#name, this);
      for (const state of this.states) state.showStale();
      this.join();
    } else if (wasIdle && this.isJoined) this.resumed();
    this.review();
    this.connection.start();
  }

  #release(): void {
    if (--this.#users > 0) this.review();
    else if (this.connection.isClosed) this.leave();
    else this.#leaveTimer.set(LINGER_MS, () => this.leave());
  }

  /** The connection was ended on purpose. A topic with listeners stays a member, in case of a `reconnect()`. */
  #suspend(): void {
    this.#reviews.cancel();
    this.#failures = 0;
    this.left();
    if (this.#users > 0) this.#vacate("waiting");
    else if (this.#state !== "unused") this.leave();
  }

  #vacate(state: "unused" | "waiting" | "refused"): void {
    this.#wasJoined = false;
    this.#sendLeave();
    this.#endJoin(state);
    this.connection.joins.remove(this);
  }

  #sendLeave(): void {
    const { isOpen, joins, link } = this.connection;
    if (this.#joinRef && isOpen) {
      joins.spend();
      // Without a join ref, it ends whichever join the server has.
      link.send(this.#name, "phx_leave", {}, this.#isReplacing ? null : this.#joinRef);
    }
    this.#joinRef = undefined;
  }

  #endJoin(state: "unused" | "waiting" | "refused"): void {
    this.#state = state;
    this.joinTimer.clear();
    this.#requests.interrupt(!this.isRoom);
  }

  #showNotLive(): void {
    for (const state of this.states) if (state.seen.status === "live") state.showStale();
  }

  #showRefused(reason: string): void {
    for (const state of this.states) state.show({ status: "refused", reason });
  }
}

/** @throws ChannelError if the payload cannot be sent as JSON */
function encode(payload: unknown): string {
  let problem = `It is a ${typeof payload}.`;
  try {
    const json: string | undefined = JSON.stringify(payload);
    if (json) return json;
  } catch (error) {
    problem = String(error);
  }
  throw new ChannelError("none", "INVALID_ARGUMENT", `Cannot send the input as JSON. ${problem}`);
}
