import { type JetStreamManager, NatsError } from "nats";
import { expect, test } from "vitest";
import type { JetstreamConnection } from "../../../../src/drivers/jetstream/connection.ts";
import { STORE_FAILED } from "../../../../src/drivers/jetstream/errors.ts";
import { LogCompactor } from "../../../../src/drivers/jetstream/log-compactor.ts";
import type { LogReader } from "../../../../src/drivers/jetstream/log-reader.ts";
import { LogWarnings } from "../../../../src/drivers/jetstream/log-warnings.ts";
import { LeaseReplica } from "../../../../src/drivers/jetstream/replica.ts";
import { findStream, planOf } from "../../../../src/drivers/jetstream/stream.ts";
import { LOG_START } from "../../../../src/lease/codec/log-mark.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const plan = planOf("default");
const FULL = { description: "full", code: STORE_FAILED };
const LAST = 90;
const DEFAULTS = { isTrusted: true, isHanging: true, snapshotAt: 0, maxStreamBytes: 10_000, fails: false };

/** Sets up a compactor, and records its operations on the stream. */
function setUp(differences: Partial<typeof DEFAULTS> = {}) {
  const { isTrusted, isHanging, snapshotAt, maxStreamBytes, fails } = { ...DEFAULTS, ...differences };
  const done: string[] = [];
  const connection = {
    publish: (kind: string) => done.push(kind),
    purgeBefore: async (at: number) => {
      if (fails) throw new Error("no leader");
      return done.push(`purge before ${at}`);
    },
  } as unknown as JetstreamConnection;
  const warnings = new LogWarnings(plan, new VirtualClock(), (message) => done.push(message));
  const compactor = new LogCompactor({
    ...{ connection, author: "a", plan, warnings },
    isTrusted: () => isTrusted,
    isHanging: () => isHanging,
  });
  const snapshot = () => ({
    at: LAST,
    mark: LOG_START,
    dump: new LeaseReplica(DEFAULT_LEASE_SETTINGS, () => 0).dump(),
  });
  const reader = { last: { at: LAST }, snapshotAt, maxStreamBytes, snapshot } as LogReader;
  return { done, makeRoom: (failure = FULL) => compactor.makeRoom(reader, failure) };
}

test.each<[string, Partial<typeof DEFAULTS>, unknown[]]>([
  ["is purged up to its latest snapshot", { snapshotAt: 40 }, ["purge before 40", "part"]],
  ["is replaced by a new snapshot if it has none yet", {}, [`purge before ${LAST}`, "part"]],
  ["is not purged while other nodes may still be reading it", { isHanging: false }, []],
  ["is not purged if its snapshot would not fit in the stream", { maxStreamBytes: 50 }, []],
  [
    "is not purged if its stream has no size limit of its own",
    { maxStreamBytes: Number.POSITIVE_INFINITY },
    [],
  ],
  ["is not purged by a node whose copy of it may be wrong", { snapshotAt: 40, isTrusted: false }, []],
  ["that cannot be purged is reported as a problem", { fails: true }, [expect.stringContaining("no leader")]],
])("a full JetStream lease log %s", async (_what, differences, expected) => {
  const { done, makeRoom } = setUp(differences);
  await makeRoom();
  expect(done).toEqual(expected);
});

test("a full JetStream account does not cause the lease log to be compacted", async () => {
  const { done, makeRoom } = setUp();
  await makeRoom({ description: "account", code: 10_002 });
  expect(done).toEqual([]);
});

test("concurrent requests to make room in the lease log share one compaction", async () => {
  const { done, makeRoom } = setUp({ snapshotAt: 40 });
  await Promise.all([makeRoom(), makeRoom()]);
  expect(done).toHaveLength(2);
  await makeRoom();
  expect(done).toHaveLength(4);
});

test("the lease driver accepts a JetStream stream that another node created concurrently", async () => {
  const failure = (code: number) =>
    Promise.reject(Object.assign(new NatsError("", ""), { api_error: { description: "", err_code: code } }));
  const config = { subjects: [plan.subjects], num_replicas: 3, retention: "limits", discard: "new" };
  let lookups = 0;
  const info = () => {
    lookups += 1;
    return lookups === 1 ? failure(10_059) : Promise.resolve({ config });
  };
  const manager = { streams: { info, add: () => failure(10_058) } } as unknown as JetStreamManager;
  const search = { serverId: "id", probe: async () => false, checkServers: async () => undefined };
  expect(await findStream(manager, plan, search)).toMatchObject({ kind: "ready", warnings: [] });
});
