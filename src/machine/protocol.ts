import {
  arbiterMembershipMessages,
  claimMessages,
  clashMessages,
  requestMessages,
} from "../global/messages.ts";
import { membershipMessages } from "../monitor/protocol.ts";
import { monitorMessages } from "../monitor/watches/protocol.ts";
import { replicationMessages } from "../replication/messages.ts";
import { pieceMessages } from "../wire/pieces.ts";
import {
  defineMessages,
  flag,
  float,
  list,
  type MessageOf,
  nat,
  nodeId,
  optional,
  text,
  tuple,
  type UnionOf,
  type Variants,
} from "../wire/schema.ts";
import { readClaiming, writeClaiming } from "./frequent-operations.ts";
import { leaseMessages } from "./lease-messages.ts";
import { operation } from "./operations.ts";

/** The protocol versions that this release speaks: it can share a cluster with releases that speak any of them. */
export const PROTOCOL_VERSIONS = { min: 1, max: 1 } as const;

const MAX_SCOPES = 1_024;

const tableMessages = {
  /** With each heartbeat: where the sender's logs stand, what its own entries look like there, and what its monotonic clock shows. */
  beat: [
    70,
    {
      logs: list(tuple({ scope: text, position: nat, digest: nat }), MAX_SCOPES),
      clockMs: optional(float),
    },
  ],
  /** Have you this scope open? Sent behind the news that the sender has. */
  scopeAsk: [71, { scope: text }],
  scopeAnswer: [72, { scope: text, open: flag }],
  /** Have you applied these logs up to there? Answered when so; asked again otherwise. */
  settleAsk: [
    73,
    { request: nat, wants: list(tuple({ scope: text, owner: nodeId, position: nat }), MAX_SCOPES * 16) },
  ],
  settled: [74, { request: nat }],
} as const satisfies Variants;

/** What nodes say to each other about the state they share: the whole protocol, but for the messages of processes. */
export const clusterMessages = defineMessages(
  {
    ...membershipMessages,
    ...replicationMessages(operation),
    ...arbiterMembershipMessages,
    ...claimMessages,
    ...clashMessages,
    ...requestMessages,
    ...tableMessages,
    ...monitorMessages,
    ...leaseMessages,
    ...pieceMessages,
  },
  { read: readClaiming, write: writeClaiming },
);

export type ClusterMessage = MessageOf<typeof clusterMessages>;
export type TableMessage = UnionOf<typeof tableMessages>;
