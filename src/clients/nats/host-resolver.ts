import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { afterActiveTime } from "../../kernel/time/active-time.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { withoutHostName } from "../options.ts";

/** Lookup timeout for a host name that was resolved before. After it, the cached addresses are used. */
const REFRESH_TIMEOUT_MS = 500;

/**
 * Resolves host names with the system resolver, including the hosts file. Runs one lookup at a time per name, because system
 * lookups can be slow, cannot be cancelled, and share a small thread pool.
 */
export class HostResolver {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #pending = new Map<string, Promise<readonly string[]>>();
  /** The last result for each host. A DNS outage must not keep a node from reaching a server that it already knows. */
  readonly #cache = new Map<string, readonly string[]>();

  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Returns the host's addresses in the system's order.
   * @throws Error if there are none, or on timeout
   */
  async find(host: string): Promise<readonly string[]> {
    if (isIP(host) !== 0) return [host];
    const found = this.#cache.get(host);
    try {
      return await this.#withTimeout(
        found === undefined ? this.#timeoutMs : REFRESH_TIMEOUT_MS,
        this.#lookUp(host),
      );
    } catch (error) {
      if (found === undefined) throw withoutHostName(error);
      return found;
    }
  }

  #lookUp(host: string): Promise<readonly string[]> {
    const pending = this.#pending.get(host);
    if (pending !== undefined) return pending;
    const asking = addressesOf(host)
      .then((addresses) => {
        this.#cache.set(host, addresses);
        return addresses;
      })
      .finally(() => this.#pending.delete(host));
    this.#pending.set(host, asking);
    return asking;
  }

  #withTimeout<T>(limitMs: number, work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const cancel = afterActiveTime(this.#clock, limitMs, () =>
        reject(new Error(`its address was not found within ${limitMs} ms`)),
      );
      work.then(resolve, reject).finally(cancel);
    });
  }
}

async function addressesOf(host: string): Promise<readonly string[]> {
  const found = await lookup(host, { all: true }).catch((error: unknown) => {
    // Retry without the trailing dot. DNS servers understand a fully qualified name, but hosts files do not.
    if (!host.endsWith(".")) throw error;
    return lookup(host.slice(0, -1), { all: true });
  });
  return found.map(({ address }) => address);
}
