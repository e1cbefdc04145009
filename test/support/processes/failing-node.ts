// A node of `TroubledCluster` with a failing handler, a hanging lock or leaked watches, depending on its name.
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { memoryLeases } from "../../../src/testing.ts";

const name = process.argv[2];
const node = await startNode({
  ...optionsFromEnvironment(),
  name,
  ...(name === "game-2" && { leases: memoryLeases() }),
});

if (name === "game-1") {
  const mailer = node.spawn(function sendReceipt() {
    throw new TypeError("secret");
  });
  // The only call ends before the inspection begins.
  await node.call(mailer, "receipt").catch(() => {});
} else if (name === "game-2") {
  await new Promise((held) => node.strictNames.withLock("payroll", () => new Promise(() => held(true))));
} else {
  for (let player = 0; player < 9_000; player++) node.names.watch(`player:${player}`);
}
console.log("troubles planted");
