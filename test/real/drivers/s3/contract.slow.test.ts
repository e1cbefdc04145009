import { setTimeout as delay } from "node:timers/promises";
import { PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { findProgram } from "../../../../scripts/optional-programs.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { type ObjectStore, type S3ObjectsOptions, s3Objects } from "../../../../src/s3.ts";
import { idOf, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { describeObjectStore } from "../../../contract/objects-store.contract.ts";
import { describeWith } from "../../../support/optional.ts";
import { S3Server } from "../../../support/servers/s3-server.ts";
import { SeaweedFsServer } from "../../../support/servers/seaweedfs-server.ts";

// Tests on SeaweedFS mostly wait for it.
vi.setConfig({ maxConcurrency: 16 });

/** A small page size for the pagination test. The server's default is 1,000. */
const PAGE_SIZE = 60;

/** A store without the default deadline, which SeaweedFS exceeds under write contention. */
function storeWithoutDeadline(options: S3ObjectsOptions): ObjectStore {
  const store = s3Objects(options);
  const request = () => ({ timeoutMs: 600_000, signal: new AbortController().signal });
  return {
    claim: (id, token) => store.claim(id, token, request()),
    save: (id, turn, seq, record) => store.save(id, turn, seq, record, request()),
    due: (type, shard, beforeMs, limit) => store.due(type, shard, beforeMs, limit, request()),
    dueShards: (type, beforeMs) => store.dueShards?.(type, beforeMs, request()) ?? expect.unreachable(),
    list: (type, query) => store.list?.(type, query, request()) ?? expect.unreachable(),
    read: (id) => store.read?.(id, request()) ?? expect.unreachable(),
  };
}

let server: SeaweedFsServer;
beforeAll(async () => {
  const command = findProgram("weed");
  if (command !== undefined) server = await SeaweedFsServer.start(command);
});
afterAll(() => server?.[Symbol.asyncDispose]());

describeObjectStore("s3Objects on the fake S3 server", async () => {
  const standIn = await S3Server.start();
  // Without random latency, a claim, which takes two requests, would succeed only when no save is running.
  const random = new SeededRandom("latency");
  standIn.before = () => delay(random.u32() % 6);
  return {
    open: () => storeWithoutDeadline({ client: standIn.client(), bucket: standIn.bucket }),
    [Symbol.asyncDispose]: () => standIn[Symbol.asyncDispose](),
  };
});

describeWith("weed", "on SeaweedFS", () => {
  // SeaweedFS makes conflicting writers of one file sleep for seconds. Concurrent tests overlap these waits.
  describe.concurrent("run concurrently", () => {
    let tests = 0;
    describeObjectStore("s3Objects", async () => {
      tests += 1;
      // Each client has its own connections, because sleeping writers keep theirs busy.
      const client = new S3Client(server.clientSettings);
      const options = { client, bucket: server.bucket, prefix: `test-${tests}/` };
      return {
        open: () => storeWithoutDeadline(options),
        [Symbol.asyncDispose]: async () => client.destroy(),
      };
    });

    test.each(["/slash/", "two//slashes/", "dot/./", "up/../down/", "back\\slash/", "ü +%2F&/", "no-slash"])(
      "the S3 object store finds due alarms under the key prefix %s",
      async (prefix) => {
        const store = storeWithoutDeadline({ client: server.client, bucket: server.bucket, prefix });
        await store.save(idOf("a"), (await take(store, idOf("a"))).turn, 1, recordOf("x", 5));
        expect(await store.dueShards?.("list", 10)).toEqual([7]);
        expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "a", atMs: 5 }]);
      },
    );

    test("the S3 object store finds due alarms across several pages of a bucket listing", async () => {
      const { bucket: Bucket } = server;
      const client = new S3Client(server.clientSettings);
      using _ = { [Symbol.dispose]: () => client.destroy() };
      let pages = 0;
      client.middlewareStack.add((next, { commandName }) => (call) => {
        if (commandName !== "ListObjectsV2Command") return next(call);
        pages += 1;
        return next({ ...call, input: { ...call.input, MaxKeys: PAGE_SIZE } });
      });
      const due = [1, 11, 51, 511, 991];
      const add = (shard: number, atMs: number) => {
        const Key = `pages/list/alarms/${shard}/${`${atMs}`.padStart(16, "0")}/key/1.1`;
        return client.send(new PutObjectCommand({ Bucket, Key, Body: new Uint8Array() }));
      };
      await Promise.all(due.map((shard) => add(shard, 5)));
      await Promise.all(Array.from({ length: PAGE_SIZE + 4 }, (_, index) => add(index % 2, 100 + index)));
      const found = await storeWithoutDeadline({ client, bucket: Bucket, prefix: "pages/" }).dueShards?.(
        "list",
        10,
      );
      expect(new Set(found)).toEqual(new Set(due));
      expect(pages).toBeGreaterThan(1);
    });
  });
});
