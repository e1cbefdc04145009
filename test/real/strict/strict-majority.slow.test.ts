import { describe, test } from "vitest";
import { JetstreamCluster } from "../../support/strict/jetstream-cluster.ts";
import { loseMajority, type ServerCounts, type Start } from "./strict-majority-fixture.ts";

/** A JetStream stream counts as one lease server, however many replicas it has. */
const JETSTREAM: ServerCounts = { servers: 1, needed: 1, reachedWithOne: 0, reachedWithTwo: 1 };
const onJetstream: Start = () => JetstreamCluster.start(2, 15_000);

describe("loss of the lease server majority", () => {
  // The first comes back with its data.
  test.concurrent("no lease is kept or granted while two of three lease servers are down (JetStream: both killed) (guarantees C3, C4)", async () => {
    await loseMajority(onJetstream, JETSTREAM, ["SIGKILL", "SIGKILL"]);
  });
});
