import { setTimeout as sleep } from "node:timers/promises";
import type { ClusterNode } from "../../src/index.ts";

/** One way to run a service on several instances and to call it. */
export interface System {
  /** Disposing of the instance stops it gracefully. */
  serve(host: Host, setup: InstanceSetup): Promise<AsyncDisposable>;
  /** Resolves when the client knows at least that many instances. */
  connect(host: Host, instances: number): Promise<Client>;
}

/** What a process offers to a system. */
export interface Host {
  /** Of the nats-server. */
  readonly url: string;
  /** Only Rollcall's systems ask for it, so that the other systems' victims do not join the cluster. */
  node(): Promise<ClusterNode>;
}

export interface InstanceSetup {
  /** How long each read takes. At 0 it answers synchronously. */
  readonly delayMs: number;
  /** Whether the instance gets a signal while it has work. */
  readonly isVictim: boolean;
  /** Whether a middleware passes the `meta` of each call to `checkUser`. */
  readonly checksUser?: boolean;
}

export interface Client extends AsyncDisposable {
  read(): Promise<Answer>;
  /** A read that carries `meta`, which is set anew for each call, as in a request handler. */
  readAs?(meta: object): Promise<Answer>;
  stream?(count: number): Promise<AsyncIterable<unknown>>;
}

export interface Question {
  readonly text: string;
}

export interface Answer extends Question {
  /** Of the OS process that answered. */
  readonly pid: number;
}

export const QUESTION: Question = { text: "sixteen letters." };

export function checkUser(meta: object | undefined): void {
  if (meta === undefined || !("user" in meta)) throw new Error("the call has no user");
}

/** The read that all systems serve. */
export function answer({ text }: Question, delayMs: number): Answer | Promise<Answer> {
  const result = { text, pid: process.pid };
  return delayMs === 0 ? result : sleep(delayMs, result);
}

/** The stream that all systems with streams serve. */
export async function* values(count: number): AsyncGenerator<{ index: number; text: string }> {
  for (let index = 0; index < count; index += 1) yield { index, text: QUESTION.text };
}
