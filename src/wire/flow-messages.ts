import { defineMessages, nat } from "./schema.ts";

/** The messages in `FLOW_FAMILY` segments. The code 112 is that of a link header. */
export const flowMessages = defineMessages({
  ackRequest: [110, { position: nat }],
  /** The sender has read everything that was sent before the `ackRequest` with this position. */
  ack: [111, { position: nat }],
  /** Asks for the frames after `has`. `seen` is the newest frame of any kind that has arrived, which dates the request. */
  missing: [113, { has: nat, seen: nat }],
});
