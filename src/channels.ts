export { createChannels } from "./channels/builder.ts";
export type { ChannelLimits } from "./channels/limits.ts";
export type { ChannelStats } from "./channels/stats.ts";
export type {
  Channels,
  ChannelsOptions,
  ConnectRequest,
  Context,
  Maybe,
  Route,
  User,
  Visit,
} from "./channels/types.ts";
