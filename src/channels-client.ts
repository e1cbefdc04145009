/** @module rollcall/channels/client */

export { ChannelError } from "./addons/channels/client/channel-error.ts";
export { connect } from "./addons/channels/client/connect.ts";
export type {
  Client,
  ConnectionState,
  ConnectionStore,
  ConnectOptions,
  HandleOptions,
  Live,
  Presences,
  Room,
  RoomOptions,
  Route,
  Seen,
  Store,
  UntypedApp,
} from "./addons/channels/client/types.ts";
