import type { AcquireItem, AcquireResult, SessionId } from "../requests.ts";
import type { QuorumCore } from "./core.ts";
import type { ServerLink } from "./server-link.ts";

/** A server, and the session in which it was asked for its vote. */
export interface Voter {
  readonly link: ServerLink;
  readonly session: SessionId | undefined;
}

/** The command that runs a ballot. */
export interface BallotListener {
  /** Called before each round of requests. The rounds are: one server at a time, the others, and the confirmation. */
  onRound(ballot: Ballot): void;
  /** Called with each server's result, even after the ballot has ended. */
  onResult(link: ServerLink, result: AcquireResult): void;
  /** @param pendingMask bitmask of the servers that may still reply. See `onLate`. */
  onWon(ballot: Ballot, token: number, votes: readonly Voter[], pendingMask: number): void;
  /** Called when the ballot can no longer be won. Not called after `giveUp`. */
  onLost(ballot: Ballot): void;
  /**
   * Called when a server replies after the ballot was won.
   * @param session the session in which the server voted for the winning token, or undefined if it did not
   */
  onLate(link: ServerLink, session: SessionId | undefined): void;
}

interface VoteRequest extends Voter {
  /** Undefined until the server replies. `unknown` if no reply will come and the request may have been executed. */
  result: AcquireResult | { readonly kind: "unknown" } | undefined;
}

type Granted = VoteRequest & { readonly result: Extract<AcquireResult, { readonly kind: "granted" }> };

/**
 * One attempt to get a majority's votes for a name. If a majority grants **the same token**, one round trip is enough. If the
 * tokens differ, the highest must first be stored on a majority. Otherwise servers that know only the lower token could give the
 * next holder the same token.
 */
export class Ballot {
  readonly #core: QuorumCore;
  readonly #item: AcquireItem;
  readonly #listener: BallotListener;
  readonly #requests: VoteRequest[] = [];
  #unaskedLinks: readonly ServerLink[];
  #state: "asking" | "confirming" | "won" | "over" = "asking";
  #token = 0;

  /** @param links the servers to ask: at least a majority */
  constructor(core: QuorumCore, item: AcquireItem, links: readonly ServerLink[], listener: BallotListener) {
    this.#core = core;
    this.#item = item;
    this.#listener = listener;
    this.#unaskedLinks = links;
  }

  /**
   * @param askOneFirst if true, asks only the first server, and the others after it has granted its vote. Only the contender that
   * gets this vote asks for more, so contenders do not split the votes. A full server grants to no contender, so the next one takes
   * its place.
   */
  begin(askOneFirst: boolean): void {
    this.#askNext(askOneFirst ? 1 : this.#unaskedLinks.length);
  }

  /** The results received so far. */
  get results(): readonly AcquireResult[] {
    return this.#requests.flatMap(({ result }) =>
      result === undefined || result.kind === "unknown" ? [] : [result],
    );
  }

  /**
   * Releases every vote that may have been granted, including on servers that did not reply.
   * @param leave true to leave the servers' queues too
   */
  giveUp(leave: boolean): void {
    this.#state = "over";
    const { claim, name } = this.#item;
    for (const { link, result, session } of this.#requests) {
      const mayHaveVoted = result === undefined || result.kind === "unknown" || result.kind === "granted";
      if (session !== link.session || !(mayHaveVoted || leave)) continue;
      link.queueRelease({ name, claim, leave });
    }
  }

  #askNext(count: number): void {
    this.#listener.onRound(this);
    const links = this.#unaskedLinks.slice(0, count);
    this.#unaskedLinks = this.#unaskedLinks.slice(count);
    const voteRequest = links.map(
      (link): VoteRequest => ({ link, session: link.session, result: undefined }),
    );
    this.#requests.push(...voteRequest);
    for (const each of voteRequest) {
      if (this.#state !== "asking") return;
      each.link.acquire(this.#item, (result) => {
        each.result = result ?? { kind: "unknown" };
        if (result !== undefined) this.#listener.onResult(each.link, result);
        if (result?.kind === "granted") this.#core.sawToken(result.token);
        if (this.#state === "asking") this.#countVotes();
        else if (this.#state === "won") this.#listener.onLate(each.link, this.#sessionOf(each));
      });
    }
  }

  #countVotes(): void {
    const core = this.#core;
    const granted = this.#requests.filter(isGranted);
    if (granted.length > 0 && this.#unaskedLinks.length > 0) {
      this.#askNext(this.#unaskedLinks.length);
      return;
    }
    if (granted.length >= core.majority) {
      this.#token = granted.reduce((highest, { result }) => Math.max(highest, result.token), 0);
      const same = granted.filter(({ result }) => result.token === this.#token);
      if (same.length >= core.majority) this.#win(same);
      else this.#confirm(granted);
      return;
    }
    const open = this.#requests.filter(({ result }) => result === undefined).length;
    if (granted.length + open + this.#unaskedLinks.length < core.majority) this.#lose();
    else if (this.#requests.every(({ result }) => result?.kind === "full")) this.#askNext(1);
    else if (open === 0) this.#lose();
  }

  #confirm(granted: readonly VoteRequest[]): void {
    this.#state = "confirming";
    this.#listener.onRound(this);
    const { claim, name, value } = this.#item;
    const stored: VoteRequest[] = [];
    let open = granted.length;
    for (const each of granted) {
      const answered = (isStored: boolean): void => {
        open -= 1;
        if (isStored) stored.push(each);
        if (this.#state !== "confirming") return;
        if (stored.length >= this.#core.majority) this.#win(stored);
        else if (stored.length + open < this.#core.majority) this.#lose();
      };
      // The vote ended with its session. Do not recreate it in the new session, because another node may have held the name in
      // between, with a higher token.
      if (each.link.session !== each.session) answered(false);
      else {
        each.link.store("confirm", { name, claim, token: this.#token, value }, (result) => {
          answered(result?.kind === "stored");
        });
      }
    }
  }

  #win(voted: readonly VoteRequest[]): void {
    this.#state = "won";
    let open = 0;
    for (const { link, result } of this.#requests) if (result === undefined) open |= link.bit;
    this.#listener.onWon(this, this.#token, voted, open);
  }

  #lose(): void {
    this.#state = "over";
    this.#listener.onLost(this);
  }

  #sessionOf({ result, session }: VoteRequest): SessionId | undefined {
    return result?.kind === "granted" && result.token === this.#token ? session : undefined;
  }
}

function isGranted(voteRequest: VoteRequest): voteRequest is Granted {
  return voteRequest.result?.kind === "granted";
}
