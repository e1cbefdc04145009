import type { ClusterNode } from "../../../../../src/api/cluster-node.ts";
import { objectNamed } from "../../../../../src/features/objects/define.ts";
import { groupOf } from "../../../../../src/features/objects/host-meta.ts";
import type { HostReply, HostRequest } from "../../../../../src/features/objects/messages.ts";
import { bitsOf, SHARDS } from "../../../../../src/features/objects/shards.ts";
import type { ObjectType } from "../../../../../src/features/objects/types.ts";
import type { NodeOptions } from "../../../../../src/node/options.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

export const Thing =
  objectNamed<ObjectType<unknown, { run(self: unknown, input?: unknown): unknown }, { look(): unknown }>>(
    "thing",
  );

/** Makes a node the owner of all `Thing` objects. It holds each request until the test replies with any host reply. */
export function scriptHost(node: ClusterNode, concurrency = 100) {
  const requests: HostRequest[] = [];
  const pending: ((reply: HostReply) => void)[] = [];
  const process = node.spawn(
    (request) => {
      requests.push(request as HostRequest);
      return new Promise<HostReply>((resolve) => pending.push(resolve));
    },
    { concurrency },
  );
  const shards = bitsOf(Array.from({ length: SHARDS }, (_, shard) => shard));
  node.groups.join(groupOf("thing"), process, { meta: { shards, deployment: 0, isAble: true } });
  return { process, requests, reply: (reply: HostReply, index = -1) => pending.at(index)?.(reply) };
}

export async function startScripted(seed: string, options: Partial<NodeOptions> = {}) {
  const shells = new Shells(seed);
  const [a, caller] = [await shells.start("a"), await shells.start("caller", options)];
  const host = scriptHost(a);
  await shells.run(100);
  /** Replies to the latest request, and gives the caller time to send the next one. */
  const reply = async (answer: HostReply, thenMs = 200): Promise<void> => {
    await shells.run(20);
    host.reply(answer);
    await shells.run(thenMs);
  };
  return { a, caller, host, reply, shells };
}
