import type { NodeId } from "../../kernel/ids.ts";
import type { NameContext } from "../context.ts";
import type { ClashMessage } from "../messages.ts";
import type { OwnEntries } from "../own-entries.ts";
import { type EntryRef, sameRegistration, supersedesAll } from "../table/name-entry.ts";
import { MAX_CONTENDERS } from "../table/name-ops.ts";

type Pin = Extract<ClashMessage, { kind: "pin" }>;

interface Promised {
  readonly coordinator: NodeId;
  readonly clash: string;
  readonly id: number;
}

/**
 * Participant in the two-phase commit of a clash. Each registration is promised to one coordinator at a time, so it never gets
 * two verdicts. A promise ends when the registration ends, or when the coordinator releases it or goes down.
 */
export class ClashParticipant {
  readonly #context: NameContext;
  readonly #entries: OwnEntries;
  readonly #promised = new Map<string, Promised>();

  constructor(context: NameContext, entries: OwnEntries) {
    this.#context = context;
    this.#entries = entries;
  }

  /** Number of promises to coordinators that are down. Must be 0, or those registrations could never be promised again. */
  get strayPromises(): number {
    const { self } = this.#context.node;
    const isHere = (node: NodeId) => node === self || this.#context.log.follows(node);
    return [...this.#promised.values()].filter(({ coordinator }) => !isHere(coordinator)).length;
  }

  message(from: NodeId, message: ClashMessage): void {
    switch (message.kind) {
      case "promise":
        this.#promise(from, message);
        return;
      case "unpromise":
        if (this.#promised.get(message.name)?.clash === message.clash) this.#promised.delete(message.name);
        return;
      case "pin":
        this.#commit(from, message);
        return;
      default:
        return;
    }
  }

  /** Drops the promise if its registration has ended. */
  nameTouched(name: string): void {
    const promised = this.#promised.get(name);
    if (promised !== undefined && this.#entries.get(name)?.id !== promised.id) this.#promised.delete(name);
  }

  peerDown(node: NodeId): void {
    for (const [name, promised] of this.#promised) {
      if (promised.coordinator === node) this.#promised.delete(name);
    }
  }

  #promise(from: NodeId, message: Extract<ClashMessage, { kind: "promise" }>): void {
    const { scope, clash, name, id } = message;
    const entry = this.#entries.get(name);
    const held = this.#promised.get(name);
    const position = this.#context.log.positionOf(this.#context.node.self);
    let kind: "promised" | "busy" | "gone" = "promised";
    if (entry === undefined || entry.id !== id) {
      kind = "gone";
    } else if (held !== undefined && held.id === id && held.clash !== clash && held.coordinator !== from) {
      kind = "busy";
      this.#context.send(held.coordinator, { kind: "promiseCheck", scope, clash: held.clash, name });
    } else {
      this.#promised.set(name, { coordinator: from, clash, id });
    }
    const known = this.#context.table.entriesForName(name).slice(0, MAX_CONTENDERS);
    this.#context.send(from, {
      kind: "promised",
      scope,
      clash,
      name,
      id,
      status: { kind },
      position,
      known: known.map(({ owner, sequence }) => ({ owner, sequence })),
    });
  }

  /** Commits a verdict, but only for the coordinator that holds the promise. If it was presumed dead, another may hold it now. */
  #commit(from: NodeId, message: Pin): void {
    const { scope, clash, name } = message;
    const entry = this.#entries.get(name);
    const promised = this.#promised.get(name);
    const mine = promised?.clash === clash && promised.coordinator === from;
    const answer = (done: boolean) =>
      this.#context.send(from, {
        kind: "pinned",
        scope,
        clash,
        name,
        done,
        position: this.#context.log.positionOf(this.#context.node.self),
      });
    if (entry !== undefined && entry.id === message.id && mine) {
      const winner = message.contenders.find(
        (contender) => contender.pid.startsWith(`${entry.owner}/`) && contender.stamp === entry.stamp,
      );
      const how = message.how.kind === "exit" ? "clashExit" : "clashNotify";
      const isReplaced = (loser: EntryRef) => message.takenOver?.some((ref) => sameRegistration(ref, loser));
      this.#entries.commitWinner(
        entry,
        message.losers.map((loser) => ({ ...loser, how: isReplaced(loser) ? "takenOver" : how })),
        message.meta,
        {
          contenders: message.contenders,
          winner: winner?.pid,
          losers: message.how.kind,
        },
        message.inherited ?? [],
      );
      this.#promised.delete(name);
      answer(true);
      return;
    }
    // The pin may be a retry after a lost reply.
    answer(entry?.id === message.id && supersedesAll(entry, message.losers));
  }
}
