// Saves an object on one node, moves it to a second, and reads it on a third that starts when both are gone.
// Then looks for its alarm. Arguments: the URL of NATS, the kind of store, and its folder or URL.
import { defineObject, fileObjects, memoryObjects, natsBus, startNode } from "rollcall";

const [servers, kind, address] = process.argv.slice(2);
const closers = [];
const memory = memoryObjects();
const STORES = {
  memory: () => memory,
  files: () => fileObjects(address),
  redis: async () => (await import("rollcall/redis")).redisObjects(address),
  async postgres() {
    const [{ Pool }, { postgresObjects }] = await Promise.all([import("pg"), import("rollcall/postgres")]);
    const pool = new Pool({ connectionString: address });
    closers.push(() => pool.end());
    return postgresObjects(pool);
  },
  async s3() {
    const [{ S3Client }, { s3Objects }] = await Promise.all([
      import("@aws-sdk/client-s3"),
      import("rollcall/s3"),
    ]);
    const { bucket, ...settings } = JSON.parse(address);
    const client = new S3Client(settings);
    closers.push(() => client.destroy());
    return s3Objects({ client, bucket });
  },
};

const HOUR_MS = 3_600_000;
const List = defineObject("list", {
  state: () => ({ items: [] }),
  calls: {
    add(self, item) {
      self.state.items.push(item);
      self.alarm(HOUR_MS);
    },
  },
  reads: { items: (state) => state.items },
  onAlarm() {},
});

async function startHost(name) {
  const node = await startNode({ cluster: `store-${kind}`, name, bus: natsBus({ servers }) });
  node.host(List, { store: await STORES[kind]() });
  return node;
}
const listOn = (node) => node.object(List, "home", { timeoutMs: 120_000 });

const first = await startHost("first");
await listOn(first).add("milk");
const second = await startHost("second");
await first.drain();
await listOn(second).add("tea");
await second.drain();
const third = await startHost("third");
const items = await listOn(third).items();
await third.drain();

const store = await STORES[kind]();
const beforeMs = Date.now() + 2 * HOUR_MS;
const shards = (await store.dueShards?.("list", beforeMs)) ?? Array(1_024).keys();
const alarms = [];
for (const shard of shards) alarms.push(...(await store.due("list", shard, beforeMs, 10)));
console.log(JSON.stringify({ items, alarms: alarms.map(({ key }) => key) }));
for (const close of closers) await close();
