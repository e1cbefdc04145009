import { SubscriberIndex } from "../../../src/bus/subscriber-index.ts";
import { InvalidArgumentError } from "../../../src/kernel/errors/errors.ts";
import type { Clock } from "../../../src/kernel/time/clock.ts";
import type { MemoryConnection, MemorySubscription } from "../../../src/testing/memory-bus/connection.ts";
import { once } from "../../../src/testing/memory-bus/once.ts";
import { Pipe, type PipeShape } from "../../../src/testing/memory-bus/pipe.ts";

/** One direction of the link between two bus servers: a route, a gateway or a leaf connection. */
class Route extends Pipe {
  /** The bytes of all frames that have entered the route. */
  sentBytes = 0;
  #breaks = 0;

  get isBroken(): boolean {
    return this.#breaks > 0;
  }

  override send(bytes: number, done: (isLost: boolean) => void): void {
    if (this.isBroken) done(true);
    else {
      this.sentBytes += bytes;
      super.send(bytes, done);
    }
  }

  /** Loses everything until `repair` has been called once for each break. */
  break(): void {
    this.#breaks += 1;
    this.reset();
  }

  repair(): void {
    this.#breaks -= 1;
  }
}

/** The link between two bus servers. Its faults affect both directions, and return a function that ends them. */
export interface ServerLink {
  /** The bytes that have entered the link, in both directions together. */
  readonly sentBytes: number;
  /** Holds all frames, and loses none. The servers do not notice, so probes still find their subscribers. */
  stall(): () => void;
  /** Loses all frames, also those in flight. Probes for subscribers on the other side get "no responders". */
  break(): () => void;
}

/** A subscription that has ended, while some other servers have not learned that yet. */
interface EndedSubscription {
  readonly connection: MemoryConnection;
  readonly serverId: string;
  /** The linked servers that have learned it. */
  readonly informed: Set<string>;
}

/**
 * The links between the servers of a `MultiServerNetwork`. As in NATS, a frame crosses at most one. Servers without a declared link
 * reach each other at once.
 */
export class Servers {
  readonly #clock: Clock;
  readonly #routes = new Map<string, Map<string, Route>>();
  readonly #ended = new SubscriberIndex<EndedSubscription>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  link(left: string, right: string, shape: PipeShape): ServerLink {
    if (left === right || this.route(left, right) !== undefined)
      throw new InvalidArgumentError("linkServers", right, `a server not yet linked to ${left}`);
    const routes = [this.#addRoute(left, right, shape), this.#addRoute(right, left, shape)] as const;
    const fault = (begin: "stall" | "break", end: "resume" | "repair") => (): (() => void) => {
      for (const route of routes) route[begin]();
      return once(() => {
        for (const route of routes) route[end]();
      });
    };
    return {
      get sentBytes() {
        return routes[0].sentBytes + routes[1].sentBytes;
      },
      stall: fault("stall", "resume"),
      break: fault("break", "repair"),
    };
  }

  routesFrom(serverId: string): ReadonlyMap<string, Route> | undefined {
    return this.#routes.get(serverId);
  }

  route(from: string, to: string): Route | undefined {
    return this.#routes.get(from)?.get(to);
  }

  /** Spreads the end of a subscription from the subscriber's server, behind its last frames. */
  unsubscribed({ connection, pattern }: MemorySubscription): void {
    const { serverId } = connection;
    const routes = this.#routes.get(serverId);
    if (routes === undefined) return;
    const ended: EndedSubscription = { connection, serverId, informed: new Set() };
    this.#ended.add(pattern, ended);
    for (const [other, route] of routes) {
      route.send(0, () => {
        if (ended.informed.add(other).size === routes.size) this.#ended.remove(pattern, ended);
      });
    }
  }

  /** The connections of other servers whose subscription to the subject has ended, but is still known to the given server. */
  staleSubscribers(subject: string, serverId: string): MemoryConnection[] {
    return this.#ended
      .match(subject)
      .filter(
        (each) => this.route(each.serverId, serverId)?.isBroken === false && !each.informed.has(serverId),
      )
      .map(({ connection }) => connection);
  }

  #addRoute(from: string, to: string, shape: PipeShape): Route {
    const route = new Route(this.#clock, shape);
    this.#routes.set(from, (this.#routes.get(from) ?? new Map<string, Route>()).set(to, route));
    return route;
  }
}
