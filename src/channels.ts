/** @module rollcall/channels */

export { createChannels } from "./addons/channels/builder.ts";
export type { ChannelLimits } from "./addons/channels/limits/limits.ts";
export type { ChannelStats } from "./addons/channels/stats.ts";
export type {
  Channels,
  ChannelsOptions,
  ConnectRequest,
  Context,
  Maybe,
  Route,
  User,
  Visit,
} from "./addons/channels/types.ts";
