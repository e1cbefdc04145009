import type { NatsConnection } from "nats";
import type { ClusterNode } from "../src/index.ts";
import type { Cost } from "./measuring/cost.ts";

/** The processes of most contests. The first one sends; all of them receive. */
export const PLACES = 3;

/** A row of the report: something that is measured, and the contestants who do it in turn. */
export interface Benchmark {
  readonly name: string;
  readonly what: string;
  /** What a figure counts: "joins a second", "ns". */
  readonly unit: string;
  /**
   * Which figures are good ones, and what a figure is where the sender finds none itself: units a second where more is better,
   * the milliseconds of a round where less is.
   */
  readonly better: "more" | "less";
  /** The further figures that the table shows. The others are listed below it. Default: all. */
  readonly tableExtras?: readonly string[];
  /** Of one round. */
  readonly items: { readonly full: number; readonly quick: number };
  /** How many of the units one item is. Default: 1. */
  readonly unitsPerItem?: number;
  /** Rounds that count. Default: 5. */
  readonly rounds?: number;
  /** Limits `--rounds`, for a row whose round takes minutes. */
  readonly maxRounds?: number;
  /** How many times the items of a round the warm-up has. Default: 1. */
  readonly warmUpFactor?: number;
  /** There is no warm-up, and each round of each contestant has new processes. */
  readonly cold?: boolean;
  /** Processes. Default: `PLACES`. */
  readonly places?: number;
  /** In a quick run. Default: `places`. */
  readonly quickPlaces?: number;
  /** A quick run leaves out the references, because another row already shows that they work, or they need `packages`. */
  readonly quickAlone?: boolean;
  /** Installed before the references run, each as `name@version`. They load them with `requirePeer`. */
  readonly packages?: readonly string[];
  readonly servers?: Servers;
  /** In a quick run, the rows of a family share their processes, which then load the family's packages only once. */
  readonly family?: string;
  /** That many of the first references are reported best first. */
  readonly rivals?: number;
  readonly ours: Contestant;
  /** What it is set beside, the raw limit first. They get the item sizes that ours was seen to send. */
  readonly references: readonly Contestant[];
}

/** What a contest needs besides one nats-server. */
export interface Servers {
  /** More lines of the configuration of nats-server. */
  readonly natsConfig?: string;
  /** Enables JetStream on the nats-server. */
  readonly jetstream?: boolean;
  /** How many redis-servers, which others use too. The nodes keep their strict names there. */
  readonly redis?: number;
  /** False: the nodes do not use the redis-servers. */
  readonly leases?: false;
  /** A database of its own, on a PostgreSQL server that others use too. */
  readonly postgres?: boolean;
}

/** What a part has measured itself. */
export interface Findings {
  /** Of the sender, or else of the one receiver that has one: counts instead of the time that the round took. */
  readonly figure?: number;
  /** How many items `figure` is about, if the round ended before all were done. */
  readonly items?: number;
  /** Replaces the cost of the workers, if the part ran its nodes in other processes. */
  readonly cost?: Cost;
  /** Further figures. Their names say their units. Of all places the highest counts. */
  readonly extras?: Readonly<Record<string, number>>;
}

export interface Contestant {
  readonly name: string;
  /** Exactly what it does: printed with the figures, which mean nothing without it. */
  readonly does: string;
  /** A reference whose figure is set by a long timeout runs only in the first round that counts. */
  readonly runsOnce?: boolean;
  /** Resolves when all places can reach each other. */
  open(place: Place): Promise<Part>;
}

/** One contestant in one process. Every method is called for every place, `send` for the first one only. */
export interface Part {
  /** Not timed. From now on it counts what comes. */
  prepare(round: Round): Promise<void>;
  /** Timed. Sends the items, and applies them here. */
  send(round: Round): Promise<Findings> | Promise<void>;
  /** Timed: resolves when this process has all of them. Called before `send`. */
  arrived(round: Round): Promise<Findings> | Promise<void>;
  /** Not timed. Removes what the round has made, and waits until it is gone from this process. */
  clear(round: Round): Promise<void>;
}

export interface Round {
  /** 0: the warm-up. */
  readonly number: number;
  readonly items: number;
  /** What ours was seen to send for one item; 0 until it has run. */
  readonly itemBytes: ItemBytes;
}

export interface ItemBytes {
  /** In frames for all nodes, an item's share of their headers included. */
  readonly toAll: number;
  /** In frames for single nodes. */
  readonly toOne: number;
}

/** One process, and what the contestants in it may use. */
export interface Place {
  readonly index: number;
  readonly node: ClusterNode;
  readonly connection: NatsConnection;
  /** Of the nats-server. */
  readonly url: string;
  readonly redisUrls: readonly string[];
  /** Of the nats-server and all redis-servers of the run. */
  readonly serverPids: readonly number[];
  readonly postgresUrl?: string | undefined;
  /** Whether it is only to be seen that this runs: no large tables then. */
  readonly quick: boolean;
  /** Disposes of it when the contest is over. */
  keep<T extends AsyncDisposable>(resource: T): T;
}
