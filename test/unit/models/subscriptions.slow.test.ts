import { test } from "vitest";
import { Cluster, failureDetection } from "./cluster.ts";
import { runSequences } from "./sequence.ts";
import { SubscriptionModel } from "./subscriptions.ts";

test.each(["table", "bus"] as const)("subscriptions match their model, with %s routing", (routing) =>
  runSequences(Cluster, { seeds: 2, options: { failureDetection } }, (cluster) =>
    cluster.run(new SubscriptionModel(cluster, routing)),
  ),
);
