// Bottleneck of `user-messages`: subjects name the cluster and the pub-sub, and a frame header drops duplicates and other
// clusters' traffic. The reference "same bytes" shows what that length costs. The rest goes to the header checks and to each
// user's process and mailbox, which are rarely in the processor's cache.
import { Redis } from "ioredis";
import { createPubSub } from "../../src/index.ts";
import { type Benchmark, type Contestant, type Part, PLACES, type Place } from "../contest.ts";
import { sendInWindows } from "../load/sending.ts";
import { Arrivals } from "../measuring/arrivals.ts";

const USERS = { full: 100_000, quick: 1_000 };
const MESSAGE = "a".repeat(128);

/** Items between two flushes. */
const WINDOW = 4_096;

/** Consecutive messages go to users this far apart, so that no cache of recent subjects helps. */
const STRIDE = 7_919;

/** One process's client of a system with topics. */
interface Client {
  /** Returns a function that unsubscribes. */
  subscribe(topic: string, listener: (message: string) => void): () => void;
  /** Resolves when the subscriptions are in effect. */
  settled(): Promise<unknown>;
  publish(topic: string): void;
  flush(): Promise<void>;
}

interface System {
  readonly name: string;
  readonly does: string;
  open(place: Place): Client;
}

const rollcall: System = {
  name: "rollcall",
  does: 'createPubSub() with routing "bus", and a listener for each user; waits with settled() and flushed()',
  open({ node }) {
    const pubsub = createPubSub(node, { name: "users", routing: "bus" });
    return {
      subscribe: (topic, listener) => pubsub.subscribe(topic, listener as () => void).unsubscribe,
      settled: () => node.settled({ timeoutMs: 60_000 }),
      publish: (topic) => pubsub.broadcast(topic, MESSAGE),
      flush: () => node.flushed(),
    };
  },
};

const natsClient = (name: string, prefix: string, text: string): System => ({
  name,
  does: `the nats client, with a subject ${prefix}TOPIC and a callback for each user, which decodes ${text.length} characters; waits with flush()`,
  open({ connection }) {
    return {
      subscribe(topic, listener) {
        const subscription = connection.subscribe(prefix + topic, {
          callback: (_error, message) => listener(message.string()),
        });
        return () => subscription.unsubscribe();
      },
      settled: () => connection.flush(),
      publish: (topic) => connection.publish(prefix + topic, text),
      flush: () => connection.flush(),
    };
  },
});

const plainNats = natsClient("plain NATS", "bench.", MESSAGE);

/** Shows what the length of Rollcall's subjects and the header of its frames cost, in the server too. */
const paddedNats = natsClient(
  "plain NATS, same bytes",
  "xx.0123456789abcdefghijkl.topic.users.",
  "a".repeat(204),
);

const shardedRedis: System = {
  name: "Redis sharded pub/sub",
  does: "ioredis with SSUBSCRIBE for each user and a Map of listeners, and SPUBLISH in one pipeline for each window",
  open({ keep, redisUrls: [url = ""] }) {
    const [publisher, subscriber] = [new Redis(url), new Redis(url)];
    for (const redis of [publisher, subscriber])
      keep({ [Symbol.asyncDispose]: async () => redis.disconnect() });
    const listeners = new Map<string, (message: string) => void>();
    subscriber.on("smessage", (topic: string, message: string) => listeners.get(topic)?.(message));
    let last: Promise<unknown> = Promise.resolve();
    let pipeline = publisher.pipeline();
    return {
      subscribe(topic, listener) {
        listeners.set(topic, listener);
        last = subscriber.ssubscribe(topic);
        return () => {
          listeners.delete(topic);
          last = subscriber.sunsubscribe(topic);
        };
      },
      settled: () => last,
      publish: (topic) => void pipeline.spublish(topic, MESSAGE),
      async flush() {
        const full = pipeline;
        pipeline = publisher.pipeline();
        await full.exec();
      },
    };
  },
};

const userOf = (item: number, users: number): number => (item * STRIDE) % users;
const placeOf = (user: number): number => 1 + (user % (PLACES - 1));

function messages({ does, name, open }: System): Contestant {
  return {
    name,
    does: `${does}; a flush every ${WINDOW} messages, two at most under way`,
    async open(place): Promise<Part> {
      const client = open(place);
      const users = place.quick ? USERS.quick : USERS.full;
      const arrivals = new Arrivals();
      for (let user = 0; user < users; user += 1)
        if (placeOf(user) === place.index) client.subscribe(`user:${user}`, () => arrivals.add());
      await client.settled();
      return {
        async prepare({ items }) {
          let expected = 0;
          for (let item = 0; item < items; item += 1)
            if (placeOf(userOf(item, users)) === place.index) expected += 1;
          arrivals.expect(expected);
        },
        async send({ items }) {
          await sendInWindows(
            items,
            WINDOW,
            (item) => client.publish(`user:${userOf(item, users)}`),
            client.flush,
          );
          await client.flush();
        },
        arrived: () => (place.index === 0 ? Promise.resolve() : arrivals.completion),
        async clear() {},
      };
    },
  };
}

function subscriptions({ does, name, open }: System): Contestant {
  return {
    name,
    does,
    async open(place): Promise<Part> {
      const client = open(place);
      await client.settled();
      return {
        async prepare() {},
        async send({ items, number }) {
          const ends = Array.from({ length: items }, (_, user) =>
            client.subscribe(`user:${number}:${user}`, () => {}),
          );
          await client.settled();
          for (const end of ends) end();
          await client.settled();
        },
        async arrived() {},
        async clear() {},
      };
    },
  };
}

export const topicRows: readonly Benchmark[] = [
  {
    name: "user-messages",
    unit: "messages a second",
    better: "more",
    what: "a string of 128 characters to one of 100,000 users, each with a topic on one of two other processes, until all have arrived",
    items: { full: 300_000, quick: 2_000 },
    servers: { redis: 1, leases: false },
    ours: messages(rollcall),
    references: [messages(plainNats), messages(shardedRedis), messages(paddedNats)],
  },
  {
    name: "user-subscriptions",
    unit: "topics a second",
    better: "more",
    what: "one process subscribes to a topic for each user, waits until that is in effect, unsubscribes, and waits again",
    items: { full: 100_000, quick: 1_000 },
    ours: subscriptions(rollcall),
    references: [subscriptions(plainNats)],
  },
];
