// One scenario for each count in docs/options.md. The node `here` reaches the limit.
import { equal, ok } from "node:assert/strict";
import {
  type ClusterNode,
  createPubSub,
  defineObject,
  embeddedBus,
  type Lease,
  memoryObjects,
  type ObjectStore,
  type Process,
} from "../../../src/index.ts";
import { parseOptions } from "../../../src/node/options.ts";
import { sendInLanes } from "../../load/sending.ts";
import { Arrivals, until } from "../../measuring/arrivals.ts";
import { gate, inTurns, range, type Scenario, takeTurn } from "./scenario.ts";

const DEFAULT_LIMITS = parseOptions({ cluster: "growth", bus: embeddedBus() }).limits;
const LANES = 256;
const SUBSCRIBERS_PER_TOPIC = 10;

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => ++self.state.count },
  reads: { count: (state) => state.count },
});

function limit(name: keyof typeof DEFAULT_LIMITS, run: Scenario["run"]): Scenario {
  return { name, size: Number(DEFAULT_LIMITS[name]), run };
}

function expecting(count: number): Arrivals {
  const arrivals = new Arrivals();
  arrivals.expect(count);
  return arrivals;
}

const processes = limit("processes", async ({ here, there }, size) => {
  const arrivals = expecting(size);
  const receive = (): void => arrivals.add();
  const all = await inTurns(size, () => here.spawn(receive));
  await inTurns(size, (item) => all[item] && there.send(all[item].pid, "hello"));
  await arrivals.completion;
  await inTurns(size, (item) => all[item]?.exit());
  equal(here.stats().processes, 0);
});

const monitors = limit("monitors", async ({ here, there }, size) => {
  const downs = expecting(size);
  const onDown = (): void => downs.add();
  const targets = await inTurns(size, () => {
    const target = there.spawn();
    void here.monitor(target.pid).down.then(onDown);
    return target;
  });
  await here.settled();
  await inTurns(size, (item) => targets[item]?.exit());
  await downs.completion;
});

const subscriptions = limit("subscriptions", async ({ here, there }, size) => {
  const arrivals = expecting(size);
  const receive = (): void => arrivals.add();
  const [receiver, sender] = [createPubSub(here), createPubSub(there)];
  const topics = Math.ceil(size / SUBSCRIBERS_PER_TOPIC);
  // A million listener functions would also fill `limits.processes`.
  const subscribers = await inTurns(Math.max(topics, SUBSCRIBERS_PER_TOPIC), () => here.spawn(receive));
  const all = await inTurns(size, (item) =>
    receiver.subscribe(
      `topic-${Math.floor(item / SUBSCRIBERS_PER_TOPIC)}`,
      subscribers[item % subscribers.length] as Process,
    ),
  );
  await here.settled();
  await inTurns(topics, (topic) => sender.broadcast(`topic-${topic}`, "hello"));
  await arrivals.completion;
  await inTurns(size, (item) => all[item]?.unsubscribe());
  await here.settled();
  equal(here.stats().subscriptions, 0);
});

const scopes = limit("scopes", async ({ here, there }, size) => {
  // The default scope is one of them.
  const all = await Promise.all(
    range(size - 1, (item) => Promise.all([here.scope(`scope-${item}`), there.scope(`scope-${item}`)])),
  );
  for (const [own, other] of all) {
    await using holder = here.spawn();
    await own.names.register("name", holder);
    await other.names.waitFor("name");
  }
  await here.settled();
  for (const [, other] of all) equal(other.names.count(), 0);
});

const namesPerNode = limit("namesPerNode", async ({ here, there }, size) => {
  const holder = here.spawn();
  await sendInLanes(size, LANES, (item) => here.names.register(`name-${item}`, holder));
  await here.settled();
  await inTurns(size, (item) => ok(there.names.whereis(`name-${item}`)));
  await sendInLanes(size, LANES, (item) => here.names.unregister(`name-${item}`));
  await here.settled();
  equal(there.names.count(), 0);
});

const leases = limit("leases", async ({ here }, size) => {
  const all: Lease[] = [];
  await sendInLanes(size, LANES, async (item) =>
    all.push(await here.strictNames.register(`name-${item}`, here.spawn())),
  );
  const last = all.at(-1) as Lease;
  const expiresAtMs = (): number => performance.now() + last.remainingMs();
  const renewedMs = expiresAtMs() + 100;
  await until(() => expiresAtMs() > renewedMs, 100);
  await sendInLanes(size, LANES, (item) => {
    ok(all[item]?.isHeld(), "A lease was lost.");
    return (all[item] as Lease).release();
  });
});

const leaseWaiters = limit("leaseWaiters", async ({ here, there }, size) => {
  const lease = await there.strictNames.register("lock", there.spawn());
  const turns = await inTurns(size, () => takeTurn(here, "strictNames"));
  ok(lease.isHeld(), "A lease was lost.");
  await Promise.all([lease.release(), ...turns]);
});

/**
 * Jobs of one family. All start on one node, half move to the other for balance, and the first node hands over the rest. The heap
 * of both nodes is measured before the moves.
 */
function singletonKeys(strict: boolean): Scenario {
  return limit("singletonKeys", async ({ here, there }, size, measureHeap) => {
    const keys = range(size, (item) => `key-${item}`);
    const starts = expecting(size);
    let startsWithoutState = 0;
    const join = (node: ClusterNode) =>
      node.singletons<string>(
        "job",
        ({ handed, key }) => {
          if (handed === undefined) startsWithoutState += 1;
          starts.add();
          return { stop: () => key };
        },
        { keys, strict, rebalanceAfterMs: 1 },
      );
    const first = join(here);
    await starts.completion;
    await here.settled();
    measureHeap?.();
    const half = Math.floor(size / 2);
    starts.expect(half);
    await using second = join(there);
    await starts.completion;
    starts.expect(size - half);
    await Promise.all([first.leave(), starts.completion]);
    await second.refresh();
    equal(second.localKeys.length, size);
    equal(startsWithoutState, size, `${startsWithoutState - size} jobs lost their state.`);
  });
}

const mailbox = limit("mailbox", async ({ here, there }, size) => {
  const { opened, open } = gate();
  const { pid } = here.spawn(() => opened);
  const calls = await inTurns(size, () => there.call(pid, "hello"));
  await there.call(here.spawn(open).pid, "open");
  await Promise.all(calls);
});

/** Calls in the mailbox of one object. */
const objectMailbox = limit("mailbox", async ({ here, there }, size) => {
  const { opened, open } = gate();
  const Slow = defineObject("slow", { state: () => ({}), calls: { wait: () => opened, start: () => {} } });
  here.host(Slow);
  const slow = there.object(Slow, "key");
  await slow.start();
  const calls = await inTurns(size, () => slow.wait());
  await there.call(here.spawn(open).pid, "open");
  await Promise.all(calls);
});

const pendingCalls = limit("pendingCalls", async ({ here, there }, size) => {
  const arrivals = expecting(size);
  const answerWhenFull = (): Promise<void> => {
    arrivals.add();
    return arrivals.completion;
  };
  await Promise.all(await inTurns(size, () => here.call(there.spawn(answerWhenFull).pid, "hello")));
});

/** `register()` calls, made in ten turns. */
const pendingRequests = limit("pendingRequests", async ({ here }, size) => {
  const holder = here.spawn();
  const done = expecting(size);
  const onDone = (): void => done.add();
  const register = (item: number): void => void here.names.register(`name-${item}`, holder).then(onDone);
  // The turns are long, so that few requests finish between them. Calls of `settled()` replace those few.
  await inTurns(size, register, Math.ceil(size / 10));
  const rest = range(size - here.stats().pendingRequests, () => here.settled());
  equal(here.stats().pendingRequests, size);
  await Promise.all([done.completion, ...rest]);
});

const watches = limit("watches", async ({ here, there }, size) => {
  // The pair's own watch of the nodes is one of them.
  const readers = await inTurns(size - 1, async (item) => {
    for await (const { kind } of here.groups.watch(`group-${item}`)) if (kind === "left") break;
  });
  const member = there.spawn();
  await inTurns(size, (item) => there.groups.join(`group-${item}`, member));
  await there.settled();
  member.exit();
  await Promise.all(readers);
});

const watchQueue = limit("watchQueue", async ({ here, there }, size) => {
  await using watch = here.groups.watch("group");
  await watch.next();
  await inTurns(size, () => there.groups.join("group", there.spawn()));
  await there.settled();
  for (let item = 0; item < size; item += 1) equal((await watch.next()).value?.kind, "joined");
});

/** Watches of different objects. Each renews its request every `WAIT_MS`, so a slower run also costs more. */
const objectWatches = limit("objectWatches", async ({ here, there }, size, measureHeap) => {
  there.host(Counter);
  await there.object(Counter, "first").add();
  const live = expecting(size);
  const readers = await inTurns(size, async (item) => {
    let isLive = false;
    for await (const { value } of here.watch(Counter, `key-${item}`, "count")) {
      if (value === 1) break;
      if (value === 0 && !isLive) live.add();
      isLive ||= value === 0;
    }
  });
  await live.completion;
  measureHeap?.();
  await sendInLanes(size, LANES, (item) => there.object(Counter, `key-${item}`).add());
  await Promise.all(readers);
});

/** Objects that start at once on a slow store. The node raises its concurrency gradually, so some loads wait. */
const storeRequests = limit("storeRequests", async ({ here, there }, size) => {
  const memory = memoryObjects();
  const latency = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 200));
  const store: ObjectStore = {
    claim: (...args) => latency().then(() => memory.claim(...args)),
    save: (...args) => latency().then(() => memory.save(...args)),
    due: (...args) => memory.due(...args),
  };
  here.host(Counter, { store });
  await Promise.all(range(size, (item) => there.object(Counter, `key-${item}`).add()));
});

export const LIMITS: readonly Scenario[] = [
  processes,
  monitors,
  subscriptions,
  scopes,
  namesPerNode,
  { ...leases, needsLeases: true },
  { ...leaseWaiters, needsLeases: true },
  singletonKeys(false),
  { ...singletonKeys(true), name: "strictSingletonKeys", needsLeases: true },
  mailbox,
  { ...objectMailbox, name: "objectMailbox" },
  pendingCalls,
  pendingRequests,
  watches,
  watchQueue,
  objectWatches,
  storeRequests,
];
