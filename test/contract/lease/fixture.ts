import { expect } from "vitest";
import type { LeaseStore } from "../../../src/lease/port.ts";
import type { LeaseReply, LeaseRequest } from "../../../src/lease/requests.ts";
import { LeasePeer } from "../../support/strict/lease-peer.ts";
import { SessionClient } from "./session-client.ts";

/** What the lease contract tests need from a store: unused servers. */
export interface LeaseHarness extends AsyncDisposable {
  readonly store: LeaseStore;
  /** A store for the same servers, with different settings. */
  readonly misconfiguredStore: LeaseStore;
  /** Advances the servers' clocks. With real servers, it waits. */
  pass(ms: number): Promise<void>;
  /** Breaks the connections to one server and blocks new ones until `heal`. */
  cut(server: number): void | Promise<void>;
  heal(server: number): void | Promise<void>;
  /**
   * Faults that lose data. Absent for durable stores, which have no guard period. A fault may break connections, which
   * then reconnect.
   */
  readonly dataLoss?: {
    restart(server: number, data: "kept" | "lost"): void | Promise<void>;
    /** Deletes all data while the server keeps running. */
    wipe(server: number): void | Promise<void>;
  };
}

/** The fixture that each lease contract test gets. */
export interface LeaseContractFixture {
  readonly harness: LeaseHarness;
  readonly ttlMs: number;
  peer(name: string): Promise<LeasePeer>;
  /** Opens a session on server 0, after initializing that server if needed. */
  member(name: string): Promise<SessionClient>;
  status(): Promise<LeaseReply>;
  /** Advances time in steps and queries the server after each, so that the server does not conclude that it has stalled. */
  pass(ms: number, keeping?: readonly SessionClient[]): Promise<void>;
}

export const SERVER = 0;

export type Get = () => LeaseContractFixture;

/** A stall of a third of the TTL makes a driver reconnect. Like a node, this peer then repeats its unanswered requests. */
export class ResendingPeer extends LeasePeer {
  override ask(server: number, request: LeaseRequest): Promise<LeaseReply> {
    return this.askWithRetry(server, request);
  }
}

export async function makeFixture(
  harness: LeaseHarness,
  Peer = LeasePeer,
): Promise<LeaseContractFixture & AsyncDisposable> {
  const { store } = harness;
  const { ttlMs } = store.settings;
  const peers: LeasePeer[] = [];
  const peer = async (name: string): Promise<LeasePeer> => {
    const made = new Peer(store, name);
    peers.push(made);
    await made.connected(SERVER);
    return made;
  };
  const operator = await peer("operator");
  const status = (): Promise<LeaseReply> => operator.askWithRetry(SERVER, { kind: "status" });
  return {
    harness,
    ttlMs,
    peer,
    status,
    async member(name) {
      const first = await status();
      if (first.kind === "guarded") {
        const { guard } = first;
        await operator.ask(SERVER, { kind: "recover", guard, floor: 100, first: true });
      }
      const member = new SessionClient(await peer(name), SERVER);
      expect(await member.open()).toMatchObject({ kind: "kept" });
      return member;
    },
    async pass(ms, keeping = []) {
      const step = ttlMs / 16;
      for (let left = ms; left > 0; left -= step) {
        await harness.pass(Math.min(step, left));
        await Promise.all([status(), ...keeping.map((member) => member.renew())]);
      }
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(peers.map((each) => each.close()));
      await harness[Symbol.asyncDispose]();
    },
  };
}
