import { createPubSub, defineService } from "../../../src/index.ts";
import { Arrivals } from "../../measuring/arrivals.ts";
import { type Operation, type Suite, times } from "../suite.ts";

const Counting = defineService("counting", {
  reads: { echo: (_context, item: number) => item },
  streams: {
    async *upTo(_context, count: number) {
      for (let item = 0; item < count; item += 1) yield { item };
    },
  },
});

export const messages: Suite = {
  name: "messages",
  unit: "in a burst",
  sizes: [100, 20_000],
  async open({ east, west, plain }, size) {
    const arrivals = new Arrivals();
    const handle = async (): Promise<void> => arrivals.add();
    const burst =
      (send: (message: object) => unknown, flush?: () => Promise<unknown>): Operation =>
      async () => {
        arrivals.expect(size);
        for (let item = 0; item < size; item += 1) send({ item });
        await flush?.();
        await arrivals.completion;
        return true;
      };
    const [local, remote] = [east.spawn(handle), west.spawn(handle)];
    createPubSub(west).subscribe("news", handle);
    const pubsub = createPubSub(east);
    west.serve(Counting);
    const counting = east.service(Counting);
    let queue = Promise.resolve();
    const enqueue = (message: object): void => {
      queue = queue.then(() => message).then(handle);
    };
    const publish = plain.listen("burst", enqueue);
    const echo = plain.serve("echo", (item: number) => item);
    const plainBurst = { beside: "publishes into a chain of promises", baseline: burst(publish) };
    const callAll = (call: (item: number) => Promise<number>) => async () =>
      (await Promise.all(times(size, call))).at(-1) === size - 1;
    return [
      {
        name: "sends into a mailbox of this node",
        ours: burst((message) => east.send(local, message)),
        beside: "copies into a chain of promises",
        baseline: burst((message) => enqueue({ ...message })),
      },
      {
        name: "sends into a mailbox of another node",
        ours: burst((message) => east.send(remote.pid, message)),
        ...plainBurst,
      },
      {
        name: "sends, then flushed",
        ours: burst(
          (message) => east.send(remote.pid, message),
          () => east.flushed(),
        ),
        beside: "publishes, then a request",
        baseline: burst(publish, () => echo(0)),
      },
      {
        name: "broadcasts to a topic",
        ours: burst((message) => pubsub.broadcast("news", message)),
        ...plainBurst,
      },
      {
        name: "calls to a service",
        ours: callAll((item) => counting.echo(item)),
        beside: "requests",
        baseline: callAll(echo),
      },
      {
        name: "a service's stream",
        async ours() {
          let count = 0;
          for await (const _ of counting.upTo(size)) count += 1;
          return count === size;
        },
        beside: "publishes, and a request",
        baseline: burst(publish, () => echo(0)),
      },
    ];
  },
};
