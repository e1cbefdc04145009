import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

const PROGRAM = new URL("../../support/strict/teller.ts", import.meta.url);
const ACCOUNTS = ["a", "b", "c"];
const OPENING_BALANCE = 1_000;

function keep<T extends AsyncDisposable>(resource: T): T {
  onTestFinished(async () => await resource[Symbol.asyncDispose]());
  return resource;
}

const sum = (values: readonly unknown[]): number =>
  values.reduce<number>((total, each) => total + Number(each), 0);

test("locked transfers survive a rolling deploy and Redis restarts", async () => {
  const startRedis = () => RedisServer.start().then(keep);
  const leaseServers = await Promise.all([startRedis(), startRedis(), startRedis()]);
  const [nats, ledger] = await Promise.all([NatsServer.start().then(keep), startRedis()]);
  for (const account of ACCOUNTS) await ledger.ask("HSET", "balances", account, String(OPENING_BALANCE));

  const urls = [nats, ledger, ...leaseServers].map(({ url }) => url);
  const start = () => keep(new NodeProcess("a teller", PROGRAM, urls));
  const running = [start(), start(), start()];
  const stopped: NodeProcess[] = [];
  const stop = async (count: number): Promise<void> => {
    for (const teller of running.splice(0, count)) {
      teller.signal("SIGTERM");
      expect(await teller.ended(), teller.stderr).toBe(0);
      stopped.push(teller);
    }
  };
  /** Waits until each node has made a transfer with this value of `stats().leases.reached`. */
  const reach = (servers: number) =>
    eventually(
      () => {
        for (const teller of running) expect(teller.hasEnded, teller.stderr).toBe(false);
        return running.every(({ events }) => events.at(-1)?.["reached"] === servers);
      },
      { what: () => running.map(({ output }) => output.slice(-1_000)).join("\n") },
    );

  await reach(3);
  for (const server of leaseServers) {
    await server.kill();
    await reach(2);
    await server.run();
    // Replace a node during the server's guard period, when each grant needs both other servers.
    const successor = start();
    running.push(successor);
    await successor.says('"moved"');
    await stop(1);
    await reach(3);
  }
  await stop(3);

  const balances = (await ledger.ask("HMGET", "balances", ...ACCOUNTS)) as string[];
  expect(sum(balances)).toBe(ACCOUNTS.length * OPENING_BALANCE);
  // Lost updates can cancel out in the sum.
  const transfers = stopped.flatMap(({ events }) => events);
  const moved = (side: "from" | "to", account: string) =>
    sum(transfers.filter((each) => each[side] === account).map(({ amount }) => amount));
  expect(balances.map(Number)).toEqual(
    ACCOUNTS.map((account) => OPENING_BALANCE + moved("to", account) - moved("from", account)),
  );
});
