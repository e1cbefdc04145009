import type { AnyServiceType, ClusterNode, ServeOptions, ServiceInstance } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Nodes in virtual time: one caller, and one instance of a service on each of the others. */
export class ServiceCluster extends Shells {
  caller!: ClusterNode;
  readonly servers = new Map<string, { readonly node: ClusterNode; readonly instance: ServiceInstance }>();

  /** @param define creates the service for the node with this name */
  async open<D extends AnyServiceType>(
    names: string,
    define: (name: string) => D,
    options?: ServeOptions,
  ): Promise<D> {
    this.caller = await this.start("caller");
    for (const name of names) await this.add(name, define(name), options);
    return define("none");
  }

  async add(name: string, type: AnyServiceType, options?: ServeOptions): Promise<void> {
    const node = await this.start(name);
    this.servers.set(name, { node, instance: node.serve(type, options) });
    await this.until(node.settled());
  }

  server(name: string) {
    const server = this.servers.get(name);
    if (server === undefined) throw new Error(`no server ${name}`);
    return server;
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  /** Sleeps in virtual time. Resolves early if the signal aborts. */
  readonly sleep = (ms: number, signal?: AbortSignal): Promise<void> =>
    new Promise((resolve) => {
      const wake = () => {
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      this.clock.after(ms, wake);
      signal?.addEventListener("abort", wake);
    });

  /** Advances time until the promise rejects, and returns its error. */
  failure(promise: Promise<unknown>): Promise<Error & { code?: string; outcome?: string }> {
    const succeeded = (value: unknown) => Promise.reject(new Error(`resolved with ${JSON.stringify(value)}`));
    return this.until(promise.then(succeeded, (error) => error));
  }

  /** Runs `workers` loops of calls for this long, and returns their results. */
  async load<T>(workers: number, ms: number, call: () => Promise<T>): Promise<T[]> {
    const results: T[] = [];
    const endMs = this.nowMs + ms;
    const loop = async () => {
      while (this.nowMs < endMs) results.push(await call());
    };
    await this.until(Promise.all(Array.from({ length: workers }, loop)));
    return results;
  }

  /** The calls, waits and running methods that all live nodes still have. */
  leftovers(): number {
    const stats = [this.caller, ...[...this.servers.values()].map(({ node }) => node)].map((node) =>
      node.stats(),
    );
    const running = stats.flatMap(({ services }) =>
      Object.values(services).map((service) => service.running),
    );
    const open = stats.flatMap(({ inboundBytes, pendingBytes, pendingCalls }) => [
      inboundBytes,
      pendingBytes,
      pendingCalls,
    ]);
    return [...running, ...open].reduce((sum, count) => sum + count, 0);
  }
}

export function countOf<T>(items: readonly T[], item: T): number {
  return items.filter((other) => other === item).length;
}

export async function collect<T>(values: AsyncIterable<T>, into: T[] = []): Promise<T[]> {
  for await (const value of values) into.push(value);
  return into;
}
