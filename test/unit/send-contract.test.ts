import { describe, expect, test } from "vitest";
import { type ClusterNode, defineObject, defineService, LimitExceededError } from "../../src/index.ts";
import { type Simulation, simulate } from "../../src/testing.ts";

// Checks the contract of one-way messages for every kind of address. Add a new kind to `KINDS`.

type Message = { readonly call: "put"; readonly args: [index: number, data: Uint8Array] };
type Handler = (index: number) => unknown;

interface Kind {
  /** Starts the receiver, and returns a function that sends to it. */
  start(node: ClusterNode, handle: Handler, sim: Simulation): Promise<Send> | Send;
  /** For a receiver with a state: returns the messages whose changes it has kept. */
  kept?(sender: ClusterNode): Promise<unknown>;
}

type Send = (sender: ClusterNode, message: Message) => unknown;

const unwrap = (handle: Handler) => (message: unknown) => handle((message as Message).args[0]);

function service(options: { readonly key?: string }): Kind {
  return {
    start(node, handle) {
      node.serve(
        defineService("log", { calls: { put: (_context: unknown, index: number) => handle(index) } }),
      );
      return (sender, message) => sender.send({ service: "log", ...options }, message);
    },
  };
}

const KINDS: Readonly<Record<string, Kind>> = {
  pid: {
    start(node, handle) {
      const { pid } = node.spawn(unwrap(handle));
      return (sender, message) => sender.send(pid, message);
    },
  },
  name: {
    async start(node, handle) {
      await node.names.register("log", node.spawn(unwrap(handle)));
      return (sender, message) => sender.send({ name: "log" }, message);
    },
  },
  "strict name": {
    async start(node, handle) {
      await node.strictNames.register("log", node.spawn(unwrap(handle)), { wait: true });
      return (sender, message) => sender.send({ strictName: "log" }, message);
    },
  },
  singleton: {
    async start(node, handle) {
      await node.singleton("log", () => ({ handle: unwrap(handle) })).ready();
      return (sender, message) => sender.send({ name: "log" }, message);
    },
  },
  group: {
    start(node, handle) {
      node.groups.join("log", node.spawn(unwrap(handle)));
      return (sender, message) => sender.groups.publish("log", message);
    },
  },
  object: {
    start(node, handle, sim) {
      const Log = defineObject("log", {
        state: (): number[] => [],
        calls: {
          put(self, index: number) {
            self.state.push(index);
            return handle(index);
          },
        },
        reads: { all: (state) => state },
      });
      node.host(Log, { store: sim.objects });
      return (sender, message) => sender.send({ object: "log", key: "a" }, message);
    },
    kept: (sender) => sender.call({ object: "log", key: "a" }, { call: "all" }),
  },
  service: service({}),
  "service with a key": service({ key: "a" }),
};

const OUTBOUND_BYTES = 50_000;
/** This many messages fit in the outbox. */
const FEW = 6;
/** This many are three times the size of the outbox. */
const MANY = 30;

interface Scene {
  readonly sim: Simulation;
  readonly sender: ClusterNode;
  readonly receiver: ClusterNode;
  /** The messages that were not refused. */
  readonly accepted: number[];
  /** The messages whose handler has begun. */
  readonly handled: number[];
  readonly warnings: unknown[];
  /** Every other message is small, so it would fit where the previous one has to wait. */
  send(count: number): void;
  /** Returns how many messages both nodes have counted as discarded. */
  discarded(): number;
}

async function run(
  kind: Kind,
  workload: (scene: Scene) => Promise<void>,
  work?: (sim: Simulation) => unknown,
) {
  const warnings: unknown[] = [];
  // A stopped node has no `stats()`, so it logs its totals. At most one node stops in each test.
  const totals: Record<string, number> = {};
  const info = (details: object) => void ("discarded" in details && Object.assign(totals, details.discarded));
  const warn = (details: object, message: unknown): void => {
    warnings.push(message);
    if ("reason" in details && details.reason === "stopped" && "messages" in details)
      Object.assign(totals, { stopped: details.messages });
  };
  await simulate({
    ...{ seed: "1", nodes: 2, bytesPerSecond: 1_000_000 },
    options: { limits: { outboundBytes: OUTBOUND_BYTES }, logger: { debug() {}, info, warn, error: warn } },
    async workload(sim) {
      const [sender, receiver] = sim.nodes as [ClusterNode, ClusterNode];
      const accepted: number[] = [];
      const handled: number[] = [];
      const handle = (index: number) => {
        handled.push(index);
        return work?.(sim);
      };
      const sendOne = await kind.start(receiver, handle, sim);
      let index = 0;
      const send = (count: number): void => {
        for (const end = index + count; index < end; index += 1) {
          try {
            sendOne(sender, {
              call: "put",
              args: [index, new Uint8Array((index % 2) * (OUTBOUND_BYTES / 5))],
            });
            accepted.push(index);
          } catch (error) {
            if (!(error instanceof LimitExceededError)) throw error;
          }
        }
      };
      const running = new Set(sim.nodes);
      for (const node of running) void node.closed.then(() => running.delete(node));
      const discarded = () =>
        [totals, ...[...running].map((node) => node.stats().discarded ?? {})]
          .flatMap((counts) => Object.values<number>(counts))
          .reduce((sum, count) => sum + count, 0);
      await sim.sleep(500);
      await workload({ sim, sender, receiver, accepted, handled, warnings, send, discarded });
    },
  });
}

/** Expects that each accepted message is handled once, in order. */
async function expectDelivery(scene: Scene): Promise<void> {
  await scene.sim.sleep(3_000);
  expect(scene.accepted.length).toBeGreaterThanOrEqual(FEW);
  expect(scene.handled).toEqual(scene.accepted);
  expect(scene.discarded()).toBe(0);
}

/** An unconfirmed message may be both handled and counted. */
async function expectCountedLoss(scene: Scene): Promise<void> {
  const { accepted, handled, sim } = scene;
  await sim.sleep(3_000);
  await sim.eventually(() => handled.length + scene.discarded() >= accepted.length, { withinMs: 90_000 });
  expect(handled).toEqual(accepted.filter((index) => handled.includes(index)));
  expect(handled.length).toBeLessThan(accepted.length);
  expect(scene.discarded()).toBeLessThanOrEqual(accepted.length);
  expect(scene.warnings).not.toEqual([]);
}

describe.each(Object.entries(KINDS))("sends by %s", (name, kind) => {
  // `flushed()` and `stop()` do not wait for a message to a service until an instance takes it.
  const isService = name.startsWith("service");

  test("G2, D1: a full outbox refuses a message, or delivers it in order", () =>
    run(kind, async (scene) => {
      // The first burst may wait for a lookup or a start. The second finds the receiver known.
      for (const _burst of [1, 2]) {
        scene.send(MANY);
        await expectDelivery(scene);
      }
    }));

  test("G2: a handler that throws does not get its message again", () =>
    run(
      kind,
      async ({ handled, send, sim }) => {
        send(1);
        await sim.sleep(6_000);
        expect(handled).toEqual([0]);
      },
      () => Promise.reject(new Error("failed")),
    ));

  test("messages outlive a sender that crashes after flushed()", () =>
    run(kind, async (scene) => {
      scene.send(1);
      await scene.sim.eventually(() => scene.handled.length > 0);
      scene.send(isService ? FEW : MANY);
      await scene.sender.flushed();
      scene.sim.kill(scene.sender);
      await expectDelivery(scene);
    }));

  test("D1: the sender's drain delivers its backlog", () =>
    run(kind, async (scene) => {
      scene.send(MANY);
      await scene.sender.drain();
      await expectDelivery(scene);
    }));

  test(`D1: the sender's stop ${isService ? "counts" : "delivers"} its backlog`, () =>
    run(kind, async (scene) => {
      scene.send(MANY);
      await scene.sender.stop();
      await (isService ? expectCountedLoss(scene) : expectDelivery(scene));
    }));

  test("D1: the receiver's drain handles its backlog", () =>
    run(
      kind,
      async (scene) => {
        scene.send(FEW);
        await scene.sim.eventually(() => scene.handled.length > 1);
        await scene.receiver.drain();
        await expectDelivery(scene);
      },
      (sim) => sim.sleep(100),
    ));

  test("G2: a short disconnect of the sender loses and repeats nothing", () =>
    run(kind, async (scene) => {
      scene.send(FEW);
      await scene.sim.sleep(15);
      scene.sim.disconnect(scene.sender);
      scene.send(MANY);
      await scene.sim.sleep(300);
      scene.sim.heal();
      await expectDelivery(scene);
    }));

  test("D1: a sender that stops without the bus counts its losses", () =>
    run(kind, async (scene) => {
      scene.sim.disconnect(scene.sender);
      scene.send(MANY);
      await scene.sender.stop();
      await expectCountedLoss(scene);
    }));

  test("D1: the losses of a receiver that stops are counted", () =>
    run(
      kind,
      async (scene) => {
        scene.send(FEW);
        await scene.sim.sleep(500);
        await scene.receiver.stop();
        // An instance has no mailbox, so only later messages can be lost.
        if (isService) scene.send(FEW);
        await expectCountedLoss(scene);
      },
      (sim) => sim.sleep(2_000),
    ));

  test("a result that cannot be encoded is ignored", () =>
    run(
      kind,
      async (scene) => {
        scene.send(FEW);
        await expectDelivery(scene);
        if (kind.kept !== undefined) expect(await kind.kept(scene.sender)).toEqual(scene.accepted);
        expect(scene.warnings).toEqual([]);
      },
      () => ({ close() {} }),
    ));
});
