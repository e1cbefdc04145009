import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { messageOf } from "../kernel/errors/errors.ts";
import { afterActiveTime } from "../kernel/time/active-time.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { looseFields } from "../kernel/validation/unknown-fields.ts";
import { withoutHostName } from "./options.ts";

/** Enough for a prompt lookup to reveal a new address. One may wait for seconds in a busy thread pool, which a reconnect cannot. */
const REFRESH_MS = 50;

/** The server processes that a NATS client recognizes. Any server of its cluster will do, and few clusters have more. */
export const MAX_KNOWN_NATS_SERVERS = 16;

/** The addresses of a host, for one attempt to connect. */
export interface ResolvedHost {
  readonly addresses: readonly string[];
  /** True if the addresses are from an earlier lookup. They may belong to other servers by now. */
  readonly isRemembered: boolean;
  /**
   * Call this before using the server that has answered at `address`. At a remembered address, a process that was not admitted
   * before must wait until the lookup confirms the address.
   *
   * @param processId differs for each start of a server. Undefined if the server does not reveal it.
   * @throws UnconfirmedAddress
   */
  admit(address: string, processId: string | undefined): Promise<void>;
}

/** The message is a clause, without the host name. */
export class UnconfirmedAddress extends Error {
  override readonly name = "UnconfirmedAddress";

  constructor(reason: string) {
    super(
      `an unknown server answers at its last address, which a lookup of its name has not confirmed: ${reason}`,
    );
  }
}

/**
 * Resolves host names with the system resolver, including the hosts file. Runs one lookup at a time per name, because system
 * lookups can be slow, cannot be cancelled, and share a small thread pool.
 */
export class HostResolver {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #pending = new Map<string, Promise<readonly string[]>>();
  /** Lookups that have timed out once. Further attempts to connect do not wait for them. */
  readonly #overdue = new WeakSet<object>();
  /** The last result for each host. A DNS outage must not keep a node from reaching a server that it already knows. */
  readonly #cache = new Map<string, readonly string[]>();
  /** The ids of the admitted server processes, oldest first. */
  #known: readonly string[] = [];
  readonly #maxKnown: number;

  constructor(clock: Clock, timeoutMs: number, maxKnown = 1) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#maxKnown = maxKnown;
  }

  /**
   * Returns the host's addresses in the system's order, or the remembered ones if the lookup gets no answer within `refreshMs`.
   * @param onMoved called if remembered addresses were returned, and the lookup then finds others
   * @throws Error if there are none, or on timeout
   */
  async find(host: string, onMoved?: () => void, refreshMs = REFRESH_MS): Promise<ResolvedHost> {
    if (isIP(host) !== 0) return this.#confirmed([host]);
    const found = this.#cache.get(host);
    const asking = this.#lookUp(host);
    try {
      if (found === undefined) return this.#confirmed(await this.#withTimeout(this.#timeoutMs, asking));
      if (!this.#overdue.has(asking)) return this.#confirmed(await this.#withTimeout(refreshMs, asking));
    } catch (error) {
      if (found === undefined || isNoSuchName(error)) throw withoutHostName(error);
    }
    this.#overdue.add(asking);
    asking.then((late) => late.every((each) => found.includes(each)) || onMoved?.()).catch(() => undefined);
    return {
      addresses: found,
      isRemembered: true,
      admit: (address, processId) => this.#admit(asking, address, processId),
    };
  }

  /** Looks up the servers that a reconnect may need, so that it finds their addresses in the cache. */
  prefetch(servers: readonly { readonly host: string }[]): void {
    for (const { host } of servers)
      if (!isIP(host) && !this.#cache.has(host)) this.#lookUp(host).catch(() => undefined);
  }

  #confirmed(addresses: readonly string[]): ResolvedHost {
    return { addresses, isRemembered: false, admit: async (_, processId) => this.#remember(processId) };
  }

  async #admit(
    asking: Promise<readonly string[]>,
    address: string,
    processId: string | undefined,
  ): Promise<void> {
    if (processId !== undefined && this.#known.includes(processId)) return;
    // This outlives the timeout. If every lookup is too slow, a later attempt still gets to a server that has restarted.
    const confirming = asking.then((addresses) => {
      if (!addresses.includes(address)) throw new Error("it has another address now");
      this.#remember(processId);
    });
    await this.#withTimeout(this.#timeoutMs, confirming).catch((error: unknown) => {
      throw new UnconfirmedAddress(messageOf(withoutHostName(error)));
    });
  }

  #remember(processId: string | undefined): void {
    const others = this.#known.filter((each) => each !== processId);
    this.#known = (processId === undefined ? others : [...others, processId]).slice(-this.#maxKnown);
  }

  #lookUp(host: string): Promise<readonly string[]> {
    const pending = this.#pending.get(host);
    if (pending !== undefined) return pending;
    const asking = addressesOf(host)
      .then((addresses) => {
        this.#cache.set(host, addresses);
        return addresses;
      })
      .catch((error: unknown) => {
        if (isNoSuchName(error)) this.#cache.delete(host);
        throw error;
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

/** This is an answer, unlike a timeout or `EAI_AGAIN`. Bun may prefix the code. */
function isNoSuchName(error: unknown): boolean {
  return String(looseFields<"code">(error).code).endsWith("ENOTFOUND");
}

async function addressesOf(host: string): Promise<readonly string[]> {
  const found = await lookup(host, { all: true }).catch((error: unknown) => {
    // Retry without the trailing dot. DNS servers understand a fully qualified name, but hosts files do not.
    if (!host.endsWith(".")) throw error;
    return lookup(host.slice(0, -1), { all: true });
  });
  return found.map(({ address }) => address);
}
