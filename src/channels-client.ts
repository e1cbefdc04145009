export { ChannelError } from "./channels/client/channel-error.ts";
export { connect } from "./channels/client/connect.ts";
export type {
  Client,
  ConnectOptions,
  Live,
  Presences,
  Room,
  Route,
  Seen,
  Store,
} from "./channels/client/types.ts";
