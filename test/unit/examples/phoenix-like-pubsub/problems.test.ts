import { expect, test } from "vitest";
import { lossOf, type Plan, problemOf } from "../../../../examples/phoenix-like-pubsub/problems.ts";
import {
  BusClosedError,
  DuplicateNodeError,
  InvalidArgumentError,
  type NodeId,
  UnauthorizedError,
} from "../../../../src/index.ts";

const PLAN: Plan = {
  ...{ name: "talk-2", cluster: "talk", host: "10.9.8.7", port: 4301, busPort: 4229, natsUrl: undefined },
};
const ON_NATS: Plan = { ...PLAN, natsUrl: "nats://127.0.0.1:4222" };

function failed(code: string): Error {
  return Object.assign(new Error("listen"), { code });
}

test.each<[string, unknown, Plan, string]>([
  [
    "its port is in use",
    failed("EADDRINUSE"),
    PLAN,
    "Port 4301 is already in use. Choose others with --port.",
  ],
  [
    "it may not use its port",
    failed("EACCES"),
    PLAN,
    "You may not use port 4301. Choose others above 1023 with --port.",
  ],
  [
    "its host is not a local address",
    failed("EADDRNOTAVAIL"),
    PLAN,
    "10.9.8.7 is not an address of this machine. Choose one with --host.",
  ],
  [
    "the port of its embedded bus is in use",
    new BusClosedError(
      "Cannot use port 4229 for the embedded bus. Another program is listening there. To use another port, call embeddedBus({ port }).",
    ),
    PLAN,
    "Cannot use port 4229 for the embedded bus. Another program is listening there. Choose another port with --bus-port.",
  ],
  [
    "NATS is unreachable",
    new BusClosedError("Cannot connect to NATS at x."),
    ON_NATS,
    "Cannot connect to NATS at x. The address comes from NATS_URL. Without NATS_URL, no server is needed.",
  ],
  [
    "NATS refuses its credentials",
    new UnauthorizedError("NATS refuses these credentials"),
    ON_NATS,
    "talk-2 cannot start: NATS refuses these credentials",
  ],
  [
    "its node name is taken",
    new DuplicateNodeError("talk-2.1" as NodeId),
    ON_NATS,
    "The cluster talk already has a node called talk-2. Stop it, or choose your own cluster with --cluster.",
  ],
])(
  "the pub-sub example explains in one line that it cannot start because %s",
  (_label, error, plan, line) => {
    expect(problemOf(error, plan)).toBe(line);
  },
);

test("an invalid variable is reported under its own name", () => {
  const error = new InvalidArgumentError("ROLLCALL_SECRET", "x", "longer");
  expect(problemOf(error, ON_NATS)).toBe(`${ON_NATS.name} cannot start: ${error.message}`);
});

test("the pub-sub example gives no advice for a startup error that no option can fix", () => {
  for (const error of [new TypeError("x"), failed("EMFILE"), undefined, "text"])
    expect(problemOf(error, PLAN)).toBeUndefined();
});

test("the pub-sub example prints a one-line error when its node is closed unexpectedly", () => {
  const error = new DuplicateNodeError("talk-2.1" as NodeId);
  expect(lossOf({ kind: "duplicateNode", error }, PLAN)).toBe(
    "talk-2 stops, because the cluster talk has another node called talk-2.",
  );
  const refused = new UnauthorizedError("NATS refuses these credentials");
  expect(lossOf({ kind: "unauthorized", error: refused }, ON_NATS)).toBe(
    "talk-2 stops. NATS refuses these credentials",
  );
});
