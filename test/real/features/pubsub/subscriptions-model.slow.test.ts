import { connect } from "@nats-io/transport-node";
import { expect, test } from "vitest";
import { type ClusterNode, natsBus } from "../../../../src/index.ts";
import { fraction, SeededRandom } from "../../../../src/kernel/random.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { BaseCluster, type Model } from "../../../unit/models/cluster.ts";
import type { Environment } from "../../../unit/models/sequence.ts";
import { SubscriptionModel } from "../../../unit/models/subscriptions.ts";
import { busAt, range, startSite, untilJoined } from "./sites.ts";

const ROUNDS = 24;
const ROUNDS_PER_RECONNECT = 4;
const WAIT = { timeoutMs: WAIT_TIMEOUT_MS };
/** No reconnect or stall makes a node suspect, because `settled()` would not wait for it. */
const failureDetection = {
  suspectAfterMs: 60_000,
  deadAfterMs: 120_000,
  busGraceMs: 120_000,
  disconnectGraceMs: 60_000,
};

const { MODEL_SEED, MODEL_SEEDS = 2 } = process.env;
const SEEDS = MODEL_SEED === undefined ? range(Number(MODEL_SEEDS)).map((n) => `${n + 1}`) : [MODEL_SEED];

const keep = ownedPerTest();

/** Runs a model on real nodes. The seed repeats the operations, but not their timing. */
class NatsCluster extends BaseCluster {
  readonly #echoes = this.sim.nodes.map((node) => node.spawn(() => "echo").pid);

  sees(): boolean {
    return true;
  }

  /** Calls follow the messages that the table routes, and `settled()` those that the bus routes. */
  async delivered(): Promise<void> {
    const { nodes } = this.sim;
    await Promise.all(nodes.map((node) => node.settled(WAIT)));
    await Promise.all(nodes.flatMap((node) => this.#echoes.map((pid) => node.call(pid, "ping", WAIT))));
  }

  async run(model: Model, proxies: readonly TcpProxy[]): Promise<void> {
    const { nodes } = this.sim;
    for (const node of nodes) await model.onStart?.(node);
    await this.delivered();
    for (let round = 1; round <= ROUNDS; round += 1) {
      const index = round % nodes.length;
      this.focus = nodes[index];
      await this.#operate(model);
      if (round % ROUNDS_PER_RECONNECT === 0)
        await this.#reconnect(model, proxies[index] ?? expect.unreachable());
      await this.delivered();
      // One sender for each round, because each `settled()` takes real time.
      const sender = this.sim.pick(nodes.filter((node) => node !== this.focus));
      this.log("verify", sender.name);
      await model.verify(sender);
    }
  }

  async #operate(model: Model): Promise<void> {
    for (let left = this.sim.pick([6, 12, 24]); left > 0; left -= 1) {
      await this.runOneOf(model.operations);
      // Changes within one turn may cancel out before they reach the bus.
      if (this.chance(0.3)) await pause(0);
    }
  }

  async #reconnect(model: Model, proxy: TcpProxy): Promise<void> {
    const node = this.focus ?? expect.unreachable();
    const { reconnects } = node.stats();
    const { open } = proxy;
    this.log("disconnect", node.name);
    proxy.cut();
    await eventually(() => proxy.open === 0);
    await this.#operate(model);
    this.log("heal");
    proxy.heal();
    await eventually(() => proxy.open >= open && node.stats().reconnects > reconnects);
    await this.#operate(model);
    await node.settled(WAIT);
  }
}

function environmentOf(nodes: readonly ClusterNode[], seed: string): Environment {
  const random = new SeededRandom(seed);
  return {
    nodes,
    get nowMs() {
      return performance.now();
    },
    random: () => fraction(random),
    pick: (items) => items[random.u32() % items.length] ?? expect.unreachable(),
  };
}

async function busOnOwnConnection({ port }: TcpProxy) {
  const retries = { maxReconnectAttempts: -1, reconnectTimeWait: 50 };
  const connection = await connect({ servers: `127.0.0.1:${port}`, ...retries });
  keep({ [Symbol.asyncDispose]: () => connection.close() });
  return natsBus({ connection });
}

async function subscriptionsAt(monitoringPort: number): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${monitoringPort}/connz`);
  const { connections } = (await response.json()) as { connections: { subscriptions: number }[] };
  return connections.reduce((sum, { subscriptions }) => sum + subscriptions, 0);
}

test.concurrent.each(SEEDS.flatMap((seed) => [["table", seed] as const, ["bus", seed] as const]))(
  "subscriptions match their model on NATS, with %s routing (seed %s)",
  async (routing, seed) => {
    const monitoringPort = await freePort();
    const server = keep(await NatsServer.start({ config: `http: 127.0.0.1:${monitoringPort}` }));
    const proxies = await Promise.all(range(3).map(async () => keep(await TcpProxy.start(server.port))));
    const sites = await Promise.all(
      proxies.map(async (proxy, index) => {
        const bus = index === 0 ? await busOnOwnConnection(proxy) : busAt(proxy);
        return keep(await startSite(`n${index}`, bus, { failureDetection }));
      }),
    );
    await untilJoined(...sites);
    const nodes = sites.map(({ node }) => node);
    const cluster = new NatsCluster(environmentOf(nodes, seed));
    const model = new SubscriptionModel(cluster, routing);
    await cluster.delivered();
    const idleSubscriptions = await subscriptionsAt(monitoringPort);

    await cluster.run(model, proxies).catch((error: Error) => {
      error.message += `\nThe operations:\n${cluster.lines.join("\n")}`;
      throw error;
    });

    // A node drops messages that have no subscriber, so only the server can show a leaked subscription.
    model.unsubscribeAll();
    await eventually(async () => (await subscriptionsAt(monitoringPort)) <= idleSubscriptions);
    expect(nodes.map((node) => node.stats().bugs)).toEqual([0, 0, 0]);
  },
);
