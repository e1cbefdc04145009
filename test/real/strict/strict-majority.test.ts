import { describe, test } from "vitest";
import { StrictCluster } from "../../support/strict/strict-cluster.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";
import { loseMajority, type ServerCounts, type Start } from "./strict-majority-fixture.ts";

const REDIS: ServerCounts = { servers: 3, needed: 2, reachedWithOne: 1, reachedWithTwo: 2 };
const onRedis: Start = () => StrictCluster.start(2, SHORT_TTL_MS);

describe("loss of the lease server majority", () => {
  // The paused server comes back, because it keeps its data. A killed one may have lost tokens, and would need two
  // others to recover them.
  test.concurrent("no lease is kept or granted while two of three lease servers are down (Redis: one stopped and one killed) (guarantees C3, C4)", async () => {
    await loseMajority(onRedis, REDIS, ["SIGSTOP", "SIGKILL"]);
  });
});
