import { HashTable } from "../kernel/hash-table.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { NameContext } from "./context.ts";
import { RETRY_MS, WAITING_CLAIMS } from "./limits.ts";
import type { ClaimMessage } from "./messages.ts";
import { type EntryRef, pidOf, sameRegistration } from "./name-entry.ts";
import type { Superseded } from "./name-ops.ts";

/** One node's wish to write a registration of a name. */
export interface Claim {
  readonly from: NodeId;
  readonly claim: number;
  readonly name: string;
  readonly takeover: boolean;
  readonly expect: EntryRef | undefined;
  /** What the claimer sees under the name. It is over, or this node has not read of it yet. */
  readonly seen: readonly EntryRef[];
}

/** The claims for one name. Exists only while one is granted or waits. */
interface ClaimQueue {
  granted: Claim | undefined;
  /** When the grant was given, or its claimer last said that the claim is open. */
  grantedAtMs: number;
  /** Those that wait, in the order in which they came. */
  readonly claims: Claim[];
  /** When a claimer last asked. Whoever waits asks again and again. */
  askedAtMs: number;
  /** Asked of the owner of what stands in the way. */
  asked:
    | {
        readonly owner: NodeId;
        readonly id: number;
        readonly claim: number;
        atMs: number;
        readonly sinceMs: number;
      }
    | undefined;
  /**
   * The log that has to be applied up to here first. Then what stands in the way is gone, as its owner said, or what is to be
   * taken over is known.
   */
  awaited: { readonly owner: NodeId; readonly position: number; readonly sinceMs: number } | undefined;
}

/**
 * Gives out names, one claim at a time. A grant lasts until the registration it was for is applied here, or its claimer gives
 * it back or is down: never by a timer, because a slow claimer would then write beside its successor. A claim for a name
 * that somebody seems to hold is refused only on the word of that holder's own node: the release may be under way.
 */
export class Arbiter {
  readonly #context: NameContext;
  readonly #isOpen: (claim: number) => boolean;
  readonly #queues = new HashTable<string, ClaimQueue>();
  /** The names that wait for a log to be applied further. */
  readonly #awaiting = new Set<string>();
  /** Claims that wait, over all names. */
  #waiting = 0;

  /** @param isOpen whether a claim of this very node is still open */
  constructor(context: NameContext, isOpen: (claim: number) => boolean) {
    this.#context = context;
    this.#isOpen = isOpen;
  }

  /** Names with a grant or a waiting claim. */
  get size(): number {
    return this.#queues.size;
  }

  ask(claim: Claim, nowMs: number): void {
    const queue = this.#queueOf(claim.name);
    queue.askedAtMs = nowMs;
    const granted = queue.granted;
    if (granted !== undefined && sameClaim(granted, claim)) {
      this.#grant(queue, claim);
      return;
    }
    if (granted === undefined && queue.claims.length === 0 && this.#isPlainlyFree(claim)) {
      this.#give(queue, claim, nowMs);
      return;
    }
    const place = queue.claims.findIndex((waiting) => sameClaim(waiting, claim));
    if (place >= 0) {
      // What the claimer saw may have gone down since with its node, which this one, when it is new, has never met.
      queue.claims[place] = claim;
    } else {
      if (this.#waiting >= WAITING_CLAIMS) {
        this.#close(claim.name, queue);
        return;
      }
      queue.claims.push(claim);
      this.#waiting += 1;
    }
    this.#review(claim.name, queue, nowMs);
    // While what it waits for does not answer either, it is told nothing: it then goes on to the next arbiter in time.
    const waiting = queue.asked ?? queue.awaited;
    const blocked = waiting !== undefined && nowMs - waiting.sinceMs > 2 * RETRY_MS;
    if (!blocked && queue.claims.some((waiting) => sameClaim(waiting, claim))) {
      this.#context.send(claim.from, { kind: "queued", scope: this.#context.log.scope, claim: claim.claim });
    }
  }

  /** The claimer does not want it any more. */
  release(from: NodeId, claim: number, name: string, nowMs: number): void {
    const queue = this.#queues.get(name);
    if (queue === undefined) return;
    if (queue.granted?.from === from && queue.granted.claim === claim) queue.granted = undefined;
    this.#remove(queue, (waiting) => waiting.from === from && waiting.claim === claim);
    this.#review(name, queue, nowMs);
  }

  /** A registration was applied. It may be gone again by the time the name is reviewed, so its grant ends here. */
  written(owner: NodeId, name: string, claim: number): void {
    const queue = this.#queues.get(name);
    if (queue?.granted?.from !== owner || queue.granted.claim !== claim) return;
    queue.granted = undefined;
    // Those that waited behind it are refused on what was just applied: it stood while they asked.
    if (queue.claims.length > 0) this.#refuseAll(queue, name);
    else this.#close(name, queue);
  }

  /** Whether claims wait for the name. */
  isWanted(name: string): boolean {
    return this.#waiting > 0 && this.#queues.has(name);
  }

  /** The table changed under this name: what was in the way may be gone. */
  nameTouched(name: string, nowMs: number): void {
    const queue = this.#queues.get(name);
    if (queue !== undefined) this.#review(name, queue, nowMs);
  }

  confirmed(from: NodeId, message: Extract<ClaimMessage, { kind: "confirmed" }>, nowMs: number): void {
    const queue = this.#queues.get(message.name);
    const asked = queue?.asked;
    if (queue === undefined || asked === undefined) return;
    if (asked.owner !== from || asked.id !== message.id || asked.claim !== message.claim) return;
    queue.asked = undefined;
    if (!message.stands) {
      this.#await(message.name, queue, { owner: from, position: message.position, sinceMs: nowMs });
      if (this.#context.log.positionOf(from) >= message.position) this.#arrived(message.name, queue, nowMs);
    } else {
      if (message.claim === 0) this.#refuseAll(queue, message.name);
      else queue.grantedAtMs = nowMs;
      this.#review(message.name, queue, nowMs);
    }
  }

  /** The log of `owner` is applied further. */
  advanced(owner: NodeId, position: number, nowMs: number): void {
    if (this.#awaiting.size === 0) return;
    for (const name of this.#awaiting) {
      const queue = this.#queues.get(name);
      const awaited = queue?.awaited;
      if (queue === undefined || awaited === undefined) this.#awaiting.delete(name);
      else if (awaited.owner === owner && position >= awaited.position) this.#arrived(name, queue, nowMs);
    }
  }

  /** Called after the table has been purged of the node. */
  peerDown(node: NodeId, nowMs: number): void {
    for (const [name, queue] of this.#queues.entries()) {
      if (queue.granted?.from === node) queue.granted = undefined;
      if (queue.asked?.owner === node) queue.asked = undefined;
      if (queue.awaited?.owner === node) queue.awaited = undefined;
      this.#remove(queue, (waiting) => waiting.from === node);
      this.#review(name, queue, nowMs);
    }
  }

  tick(nowMs: number): void {
    if (this.#queues.size === 0) return;
    for (const [name, queue] of this.#queues.entries()) {
      const asked = queue.asked;
      if (asked === undefined) {
        this.#doubtGrant(name, queue, nowMs);
      } else if (asked.claim === 0 && nowMs - asked.sinceMs >= this.#context.limits.arbiterTimeoutMs) {
        // Its owner hangs. What it registered stands until it is down; nobody is kept waiting for that.
        queue.asked = undefined;
        this.#refuseAll(queue, name);
        this.#review(name, queue, nowMs);
      } else if (nowMs - asked.atMs >= RETRY_MS) {
        asked.atMs = nowMs;
        this.#sendConfirm(name, asked);
      }
      if (nowMs - queue.askedAtMs >= this.#context.limits.arbiterTimeoutMs) this.#forgetWaiting(name, queue);
    }
  }

  /** That they were given up was lost. What they wait for may never come here: the log of a node that this one never meets. */
  #forgetWaiting(name: string, queue: ClaimQueue): void {
    const { self } = this.#context.node;
    this.#remove(queue, ({ from, claim }) => from !== self || !this.#isOpen(claim));
    this.#close(name, queue);
  }

  /** That it was given back may have been lost. Nobody may come to ask about this name again: it would be kept for ever. */
  #doubtGrant(name: string, queue: ClaimQueue, nowMs: number): void {
    const { granted, grantedAtMs } = queue;
    if (granted === undefined || nowMs - grantedAtMs < this.#context.limits.arbiterTimeoutMs) return;
    this.#askOwner(name, queue, granted.from, 0, granted.claim, nowMs);
    this.#close(name, queue);
  }

  #await(name: string, queue: ClaimQueue, awaited: NonNullable<ClaimQueue["awaited"]>): void {
    queue.awaited = awaited;
    this.#awaiting.add(name);
  }

  #arrived(name: string, queue: ClaimQueue, nowMs: number): void {
    const awaited = queue.awaited;
    queue.awaited = undefined;
    this.#awaiting.delete(name);
    // The claimer said that it is over with that claim, and all it wrote before saying so is applied here.
    if (awaited !== undefined && queue.granted?.from === awaited.owner) queue.granted = undefined;
    this.#review(name, queue, nowMs);
  }

  /** Grants, refuses or goes on waiting, for whoever is first. */
  #review(name: string, queue: ClaimQueue, nowMs: number): void {
    for (;;) {
      const first = queue.claims[0];
      if (first === undefined) break;
      if (queue.granted !== undefined) {
        this.#askOwner(name, queue, queue.granted.from, 0, queue.granted.claim, nowMs);
        break;
      }
      const visible = this.#context.table.visible(name);
      const [holder] = visible;
      const ahead = this.#ahead(first);
      if (first.takeover ? this.#mayTake(first, visible) : holder === undefined && ahead === undefined) {
        this.#remove(queue, (waiting) => waiting === first);
        this.#give(queue, first, nowMs);
        continue;
      }
      if (ahead !== undefined && (first.takeover || holder === undefined)) {
        if (queue.awaited?.owner !== ahead.owner || queue.awaited.position !== ahead.id) {
          this.#await(name, queue, { owner: ahead.owner, position: ahead.id, sinceMs: nowMs });
        }
        break;
      }
      if (first.takeover || holder === undefined || holder.owner === this.#context.node.self) {
        this.#refuse(first, name);
        this.#remove(queue, (waiting) => waiting === first);
        continue;
      }
      this.#askOwner(name, queue, holder.owner, holder.id, 0, nowMs);
      break;
    }
    this.#close(name, queue);
  }

  /**
   * A registration that the claimer knows of and this node has not read of: it has just joined, or sides are meeting, and it
   * may not even know the owner. To give the name out now would be to take it from whoever holds it.
   */
  #ahead(claim: Claim): EntryRef | undefined {
    const known = claim.takeover ? (claim.expect === undefined ? [] : [claim.expect]) : claim.seen;
    return known.find(
      ({ owner, id }) => !this.#context.node.isGone(owner) && this.#context.log.positionOf(owner) < id,
    );
  }

  /** Neither the claimer nor this node knows of a holder, as for most claims. */
  #isPlainlyFree({ name, takeover, seen }: Claim): boolean {
    return !takeover && seen.length === 0 && this.#context.table.holder(name) === undefined;
  }

  #mayTake(claim: Claim, visible: readonly EntryRef[]): boolean {
    const expected = claim.expect;
    return expected === undefined || visible.some((entry) => sameRegistration(entry, expected));
  }

  #askOwner(name: string, queue: ClaimQueue, owner: NodeId, id: number, claim: number, nowMs: number): void {
    if (owner === this.#context.node.self) {
      if (claim !== 0 && !this.#isOpen(claim)) queue.granted = undefined;
      return;
    }
    if (queue.awaited?.owner === owner) return;
    const asked = queue.asked;
    if (asked !== undefined && asked.owner === owner && asked.id === id && asked.claim === claim) return;
    queue.asked = { owner, id, claim, atMs: nowMs, sinceMs: nowMs };
    // A fresh grant needs no question: its registration is on the way. Asked only when it takes long.
    if (claim === 0) this.#sendConfirm(name, queue.asked);
  }

  #sendConfirm(name: string, asked: { owner: NodeId; id: number; claim: number }): void {
    this.#context.send(asked.owner, {
      kind: "confirm",
      scope: this.#context.log.scope,
      name,
      id: asked.id,
      claim: asked.claim,
    });
  }

  #give(queue: ClaimQueue, claim: Claim, nowMs: number): void {
    queue.granted = claim;
    queue.grantedAtMs = nowMs;
    this.#grant(queue, claim);
  }

  #grant(queue: ClaimQueue, claim: Claim): void {
    queue.asked = undefined;
    queue.awaited = undefined;
    const { table } = this.#context;
    const current: Superseded[] = [];
    for (const { owner, id } of table.visible(claim.name)) current.push({ owner, id, how: "takenOver" });
    for (const superseded of table.supersededUnder(claim.name)) current.push(superseded);
    for (const { owner, id } of table.endedUnder(claim.name)) {
      if (owner !== claim.from) current.push({ owner, id, how: "ended" });
    }
    this.#context.send(claim.from, {
      kind: "granted",
      scope: this.#context.log.scope,
      claim: claim.claim,
      name: claim.name,
      current,
    });
  }

  #refuseAll(queue: ClaimQueue, name: string): void {
    for (const waiting of queue.claims) {
      if (!waiting.takeover) this.#refuse(waiting, name);
    }
    this.#remove(queue, (waiting) => !waiting.takeover);
  }

  #refuse(claim: Claim, name: string): void {
    const holder = this.#context.table.holder(name);
    this.#context.send(claim.from, {
      kind: "refused",
      scope: this.#context.log.scope,
      claim: claim.claim,
      holder: holder === undefined ? undefined : pidOf(holder),
    });
  }

  #remove(queue: ClaimQueue, leaves: (claim: Claim) => boolean): void {
    for (let index = queue.claims.length - 1; index >= 0; index -= 1) {
      if (!leaves(queue.claims[index] as Claim)) continue;
      queue.claims.splice(index, 1);
      this.#waiting -= 1;
    }
  }

  #queueOf(name: string): ClaimQueue {
    let queue = this.#queues.get(name);
    if (queue === undefined) {
      queue = {
        granted: undefined,
        grantedAtMs: 0,
        claims: [],
        askedAtMs: 0,
        asked: undefined,
        awaited: undefined,
      };
      this.#queues.set(name, queue);
    }
    return queue;
  }

  #close(name: string, queue: ClaimQueue): void {
    if (queue.granted !== undefined || queue.claims.length > 0) return;
    this.#queues.delete(name);
    if (this.#awaiting.size > 0) this.#awaiting.delete(name);
  }
}

function sameClaim(left: Claim, right: Claim): boolean {
  return left.from === right.from && left.claim === right.claim;
}
