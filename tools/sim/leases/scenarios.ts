import { type LeaseSettings, leaseTimes, majorityOf } from "../../../src/lease/settings.ts";
import type { RandomPicker } from "../plans/random-picker.ts";
import type { LeaseFault, LeaseOperation, LeaseTestPlan } from "./plan.ts";

/*
 * Scripted scenarios that could break leases, and that random generation produces only once in thousands of plans. The
 * order of events is fixed. Times, nodes and other events are random.
 */

/** The operations and faults of a simulation plan. */
export interface OperationsAndFaults {
  readonly operations: LeaseOperation[];
  readonly faults: LeaseFault[];
}

export type ClusterSizeAndDuration = Pick<LeaseTestPlan, "servers" | "nodes" | "restAtMs">;
export type LeaseScenarioGenerator = (
  picker: RandomPicker,
  dimensions: ClusterSizeAndDuration,
  settings: LeaseSettings,
) => OperationsAndFaults;

const CONTESTED_LEASE_NAME = "x";
/** Upper bound on message delivery time in scripted scenarios, whose plans use short network delays. */
const MAX_DELIVERY_DELAY_MS = 10;

interface ScenarioNodesAndServers {
  readonly requestingNode: number;
  readonly competingNode: number;
  /** The lease server that the scenario targets. */
  readonly faultyServer: number;
  /** The servers that form a bare majority together with `faultyServer`. */
  readonly otherServersInMajority: readonly number[];
  readonly serversOutsideMajority: readonly number[];
}

function pickNodesAndServers(
  picker: RandomPicker,
  { nodes, servers }: ClusterSizeAndDuration,
): ScenarioNodesAndServers {
  const requestingNode = picker.integerBetween(0, nodes - 1);
  const faultyServer = picker.integerBetween(0, servers - 1);
  const others = Array.from({ length: servers - 1 }, (_, index) => (faultyServer + index + 1) % servers);
  const bare = majorityOf(servers) - 1;
  return {
    ...{
      requestingNode,
      competingNode: (requestingNode + picker.integerBetween(1, nodes - 1)) % nodes,
      faultyServer,
    },
    ...{ otherServersInMajority: others.slice(0, bare), serversOutsideMajority: others.slice(bare) },
  };
}

/** Delays only the messages that one node sends to one server at this moment, by `byMs`. */
function createMessageDelayFault(atMs: number, node: number, server: number, byMs: number): LeaseFault {
  return { kind: "slow", atMs: atMs - 2, forMs: 5, node, server, byMs };
}

/**
 * 1. A node requests a name at the same time as another, and wins the vote of one server.
 * 2. It releases that vote, but the message is delayed.
 * 3. It reconnects, and is granted the name by a bare majority that includes that server.
 * 4. The delayed release arrives from the old connection.
 * 5. Another node requests the name from that server and from the servers that have not voted.
 */
export const delayedLeaseReleaseScenario: LeaseScenarioGenerator = (picker, dimensions) => {
  const { requestingNode, competingNode, faultyServer, otherServersInMajority, serversOutsideMajority } =
    pickNodesAndServers(picker, dimensions);
  const atMs = picker.integerBetween(1_200, Math.max(1_200, dimensions.restAtMs - 2_000));
  const halfMs = picker.integerBetween(280, 450);
  const arrivesMs = atMs + 2 * halfMs;
  const common = { kind: "acquire", name: CONTESTED_LEASE_NAME, timeoutMs: 3_000 } as const;
  return {
    operations: [
      { ...common, atMs, node: requestingNode, wait: true, holdMs: 100_000 },
      {
        ...common,
        atMs,
        node: competingNode,
        wait: false,
        holdMs: picker.integerBetween(halfMs + 40, 2 * halfMs - 60),
      },
      {
        ...common,
        atMs: arrivesMs + picker.integerBetween(1, 200),
        node: competingNode,
        wait: picker.trueWithProbability(0.5),
        holdMs: 500,
      },
    ],
    faults: [
      // Cut these links early, so that the requester has noticed and does not wait for these servers.
      ...serversOutsideMajority.map(
        (server): LeaseFault => ({
          ...{ kind: "cut", node: requestingNode, server },
          ...{ atMs: atMs - 1_100, forMs: 2_000 + 2 * halfMs },
        }),
      ),
      ...otherServersInMajority.map((server) =>
        createMessageDelayFault(atMs, requestingNode, server, picker.integerBetween(20, 60)),
      ),
      createMessageDelayFault(atMs, competingNode, faultyServer, picker.integerBetween(40, 120)),
      { kind: "late", atMs: atMs + 1, forMs: 2 * halfMs, node: requestingNode, server: faultyServer },
    ],
  };
};

/**
 * 1. A server grants a name, and then loses its data.
 * 2. The token is still in flight to the rest of the bare majority while another node recovers the restarted server.
 * 3. The servers that know the token are unreachable when the next node requests the name.
 *
 * Nodes derive tokens from their wall clocks and remember the highest token they have seen, which hides many bugs. So
 * in half of the runs the first node's wall clock is ahead, and the next node has just restarted.
 */
export const dataLossDuringGrantScenario: LeaseScenarioGenerator = (picker, dimensions, settings) => {
  const { requestingNode, competingNode, faultyServer, otherServersInMajority, serversOutsideMajority } =
    pickNodesAndServers(picker, dimensions);
  const { guardMs, requestMs } = leaseTimes(settings);
  const lostMs = picker.integerBetween(1_200, Math.max(1_200, dimensions.restAtMs - 2_500));
  const beganMs = lostMs - picker.integerBetween(MAX_DELIVERY_DELAY_MS, 2 * MAX_DELIVERY_DELAY_MS);
  const backMs = lostMs + Math.ceil(guardMs + requestMs) + picker.integerBetween(20, 200);
  const common = { kind: "acquire", name: CONTESTED_LEASE_NAME, timeoutMs: 1_000 } as const;
  const ahead: LeaseFault[] = [
    {
      kind: "step",
      atMs: beganMs - 700,
      forMs: 0,
      node: requestingNode,
      byMs: picker.integerBetween(2_000, 5_000),
    },
    { kind: "crash", atMs: backMs - 1, forMs: 0, node: competingNode },
  ];
  return {
    operations: [
      { ...common, atMs: beganMs, node: requestingNode, wait: false, holdMs: picker.integerBetween(50, 700) },
      {
        ...common,
        atMs: backMs + picker.integerBetween(50, 350),
        node: competingNode,
        wait: picker.trueWithProbability(0.5),
        holdMs: 50,
      },
    ],
    faults: [
      ...(picker.trueWithProbability(0.5) ? ahead : []),
      // The requester cannot reach these servers, so it cannot be the node that determines the restarted server's
      // minimum token.
      ...serversOutsideMajority.map(
        (server): LeaseFault => ({
          ...{ kind: "cut", node: requestingNode, server },
          ...{ atMs: beganMs - 20, forMs: backMs - beganMs + picker.integerBetween(0, 500) },
        }),
      ),
      ...otherServersInMajority.map((server) =>
        createMessageDelayFault(beganMs, requestingNode, server, picker.integerBetween(60, 140)),
      ),
      { kind: "restart", atMs: lostMs, forMs: 0, server: faultyServer, data: "lost" },
      ...otherServersInMajority.flatMap((server) =>
        Array.from(
          { length: dimensions.nodes },
          (_, node): LeaseFault => ({ kind: "cut", atMs: backMs, forMs: 700, node, server }),
        ),
      ),
    ],
  };
};

/**
 * 1. Replies to a lease holder are slow.
 * 2. The last reply is still in flight when the holder is cut off.
 * 3. Another node waits for the name, and gets it as soon as the holder's lease expires on the servers.
 */
export const slowRenewalReplyScenario: LeaseScenarioGenerator = (picker, dimensions) => {
  const { requestingNode, competingNode } = pickNodesAndServers(picker, dimensions);
  const cutMs = picker.integerBetween(1_200, Math.max(1_200, dimensions.restAtMs - 2_000));
  const common = { kind: "acquire", name: CONTESTED_LEASE_NAME, timeoutMs: 3_000 } as const;
  const servers = Array.from({ length: dimensions.servers }, (_, server) => server);
  return {
    operations: [
      {
        ...common,
        atMs: cutMs - picker.integerBetween(700, 1_000),
        node: requestingNode,
        wait: false,
        holdMs: 100_000,
      },
      {
        ...common,
        atMs: cutMs + picker.integerBetween(-200, 500),
        node: competingNode,
        wait: true,
        holdMs: 500,
      },
    ],
    faults: servers.flatMap((server): LeaseFault[] => [
      {
        ...{ kind: "slow", atMs: cutMs - 600, forMs: 1_000, node: requestingNode, server },
        byMs: picker.integerBetween(80, 160),
      },
      { kind: "cut", atMs: cutMs, forMs: 3_000, node: requestingNode, server },
    ]),
  };
};

/**
 * 1. A server votes for a node, and the rest of a bare majority is slow. 2. That server's clock jumps. The node notices when it
 * reconnects, closes its session there and opens another. 3. The slow votes arrive. 4. Another node asks that server and those
 * that have not voted.
 */
export const clockJumpDuringAcquireScenario: LeaseScenarioGenerator = (
  picker,
  dimensions,
  { serverStepMs },
) => {
  const { requestingNode, competingNode, faultyServer, otherServersInMajority, serversOutsideMajority } =
    pickNodesAndServers(picker, dimensions);
  const atMs = picker.integerBetween(1_200, Math.max(1_200, dimensions.restAtMs - 2_000));
  const common = {
    kind: "acquire",
    name: CONTESTED_LEASE_NAME,
    timeoutMs: 3_000,
    wait: false,
    holdMs: 1_000,
  } as const;
  const voted = { atMs: atMs + MAX_DELIVERY_DELAY_MS, forMs: 0, server: faultyServer };
  return {
    operations: [
      { ...common, atMs, node: requestingNode },
      { ...common, atMs: atMs + picker.integerBetween(60, 500), node: competingNode },
    ],
    faults: [
      ...serversOutsideMajority.map(
        (server): LeaseFault => ({
          kind: "cut",
          node: requestingNode,
          server,
          atMs: atMs - 1_100,
          forMs: 2_000,
        }),
      ),
      ...otherServersInMajority.map((server) =>
        createMessageDelayFault(atMs, requestingNode, server, picker.integerBetween(70, 140)),
      ),
      { kind: "serverStep", ...voted, byMs: picker.integerBetween(2 * serverStepMs, 4 * serverStepMs) },
      { kind: "break", ...voted, node: requestingNode },
    ],
  };
};

export const LEASE_SCENARIOS: readonly LeaseScenarioGenerator[] = [
  delayedLeaseReleaseScenario,
  dataLossDuringGrantScenario,
  slowRenewalReplyScenario,
  clockJumpDuringAcquireScenario,
];
