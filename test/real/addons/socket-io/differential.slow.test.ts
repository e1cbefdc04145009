import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server } from "socket.io";
import { Adapter } from "socket.io-adapter";
import { expect, test } from "vitest";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { RandomPicker } from "../../../../tools/sim/plans/random-picker.ts";
import {
  CLIENTS,
  Difference,
  DifferentialRun,
  type Host,
  type Room,
  type Step,
  show,
} from "./differential-run.ts";
import { fixturePerTest, range } from "./fixture.ts";

/** `SOCKET_IO_SEEDS=200` runs more seeds, and `SOCKET_IO_SEEDS=57-57` only one. */
const [LAST = 0, FIRST = 1] = (process.env["SOCKET_IO_SEEDS"] ?? "12").split("-").map(Number).reverse();
/** This many programs share their servers, each in a namespace of its own. */
const BATCH = 12;
const STEPS = 50;
const SERVERS = 3;

/** Socket.IO's types say string, but any value works, and programs pass these by mistake. */
const ODD_ROOMS: readonly Room[] = [undefined, null, 0, 7, "7", "", "null", "__proto__"];

const WEIGHTS: Record<Step["kind"], number> = {
  join: 6,
  leave: 2,
  socketsJoin: 4,
  socketsLeave: 3,
  disconnectSockets: 1,
  emit: 12,
  broadcast: 3,
  "socket.emit": 2,
  emitWithAck: 2,
  fetchSockets: 2,
  setData: 2,
  goAway: 4,
  reconnect: 4,
};
const KINDS = Object.entries(WEIGHTS).flatMap(([kind, weight]) =>
  range(weight).map(() => kind as Step["kind"]),
);

const fixture = fixturePerTest();

function programOf(seed: number): Step[] {
  const draw = new RandomPicker(new SeededRandom(`socket.io ${seed}`));
  // A program has few rooms, so that its steps affect each other.
  const named = ["a", "b", ODD_ROOMS[seed % ODD_ROOMS.length], draw.pickOneOf(ODD_ROOMS)];
  const anyClient = (): number => draw.integerBetween(0, CLIENTS - 1);
  const room = (): Room => (draw.trueWithProbability(0.25) ? { idOf: anyClient() } : draw.pickOneOf(named));
  const rooms = (...lengths: number[]): Room[] => range(draw.pickOneOf(lengths)).map(room);
  const target = () => ({ to: rooms(0, 1, 1, 2), except: rooms(0, 0, 1, 1, 2) });
  let server = 0;
  const stepOf = (kind: Step["kind"]): Step => {
    if (draw.trueWithProbability(0.5)) server = draw.integerBetween(0, SERVERS - 1);
    switch (kind) {
      case "join":
      case "leave":
        return { kind, client: anyClient(), room: room() };
      case "socket.emit":
      case "setData":
      case "goAway":
        return { kind, client: anyClient() };
      case "broadcast":
        return { kind, client: anyClient(), ...target() };
      case "reconnect":
        return { kind, client: anyClient(), server };
      case "socketsJoin":
      case "socketsLeave":
        return { kind, server, ...target(), room: room() };
      default:
        return { kind, server, ...target() };
    }
  };
  const steps = range(STEPS).map((index) => stepOf(index < CLIENTS ? "join" : draw.pickOneOf(KINDS)));
  // Chance alone rarely makes an absent client leave a room whose events it has missed.
  const [client, left] = [anyClient(), room()];
  return steps.toSpliced(
    draw.integerBetween(0, STEPS),
    0,
    { kind: "join", client, room: left },
    { kind: "goAway", client },
    { kind: "emit", server, to: [left], except: [] },
    { kind: "socketsLeave", server, ...target(), room: left },
  );
}

/** Its clients never recover. It has the option because `socket.emit` then goes to the socket's whole room. */
async function startReference(): Promise<Host> {
  const http = createServer();
  const io = new Server(http, { adapter: Adapter, serveClient: false, connectionStateRecovery: {} });
  fixture().own({ [Symbol.asyncDispose]: () => io.close() });
  await once(http.listen(0, "127.0.0.1"), "listening");
  return { io, port: (http.address() as AddressInfo).port };
}

/** Removes steps for as long as a difference remains. */
async function shrink(
  program: Step[],
  failure: unknown,
  run: (program: Step[]) => Promise<unknown>,
): Promise<string> {
  let shortest = { program, failure };
  // Any other failure is a timeout, which would take too long to repeat.
  for (const size of failure instanceof Difference ? [16, 8, 4, 2, 1, 1] : [])
    for (let end = shortest.program.length; end > 0; end -= size) {
      const shorter = shortest.program.filter((_, index) => index < end - size || index >= end);
      await run(shorter).catch((error) => {
        if (error instanceof Difference) shortest = { program: shorter, failure: error };
      });
    }
  const steps = shortest.program.map((step, number) => `${number}: ${show(step)}`);
  return [
    shortest.failure,
    `Client n starts on server n % ${SERVERS}, and returns at the end.`,
    ...steps,
  ].join("\n");
}

const batches = range(Math.ceil((LAST - FIRST + 1) / BATCH)).map((index) => {
  const first = FIRST + index * BATCH;
  return { first, last: Math.min(LAST, first + BATCH - 1) };
});

test.each(batches)(
  "three clustered Socket.IO servers behave like a single server under random operations (seeds $first to $last)",
  async ({ first, last }) => {
    const cluster = await fixture().trio({ server: { connectionStateRecovery: {} } });
    const reference = await startReference();
    const run = async (program: Step[]): Promise<Record<string, number>> => {
      using both = new DifferentialRun(fixture(), reference, cluster);
      await both.run(program);
      return both.reached;
    };
    const reached = new Map<string, number>();
    for (let seed = first; seed <= last; seed += 1) {
      const program = programOf(seed);
      const counts = await run(program).catch(async (cause) => {
        throw new Error(`SOCKET_IO_SEEDS=${seed}-${seed}: ${await shrink(program, cause, run)}`, { cause });
      });
      for (const [what, count] of Object.entries(counts)) reached.set(what, (reached.get(what) ?? 0) + count);
    }
    expect(cluster.flatMap(({ errors }) => errors)).toEqual([]);
    if (last - first + 1 === BATCH)
      for (const [what, count] of reached) expect(count, what).toBeGreaterThan(0);
  },
);
