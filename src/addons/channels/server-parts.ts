import type { ClusterNode, Logger, Presence, Routing } from "../../index.ts";
import type { WarnIfSlow } from "../../kernel/internal-symbols.ts";
import type { RoomTraffic } from "../web/room-traffic.ts";
import type { PushSender } from "./broadcast/push-sender.ts";
import type { Topics } from "./broadcast/topics.ts";
import type { Definition } from "./definitions.ts";
import type { History } from "./history/history.ts";
import type { JoinBudget } from "./limits/join-budget.ts";
import type { ChannelLimits } from "./limits/limits.ts";
import type { LiveObjects } from "./live/live-objects.ts";
import type { PresenceFeeds } from "./presence/presence-feeds.ts";
import type { SessionRules } from "./protocol/session.ts";
import type { Routes } from "./routes.ts";
import type { Counts } from "./stats.ts";

/** The parts that all connections of one application share. */
export interface Services {
  readonly node: ClusterNode;
  readonly limits: ChannelLimits;
  readonly joinBudget: JoinBudget;
  readonly logger: Logger;
  readonly counts: Counts;
  readonly traffic: RoomTraffic;
  /** The number of this node's clients in each topic. */
  readonly topicSizes: Map<string, number>;
  readonly routes: Routes<Definition>;
  readonly rules: SessionRules;
  readonly emitter: PushSender;
  readonly topics: Topics;
  readonly presence: Presence;
  readonly routing?: Routing | undefined;
  readonly presenceFeeds: PresenceFeeds;
  readonly liveObjects: LiveObjects;
  readonly warnIfSlow: WarnIfSlow;
  /** Created at first use, because it hosts an object type. */
  history(): History;
}
