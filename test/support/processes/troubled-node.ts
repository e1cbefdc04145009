// One node of `TroubledCluster`. Its argument is the node's name, which selects its troubles.
import { setTimeout as sleep } from "node:timers/promises";
import { createPubSub, optionsFromEnvironment, startNode } from "../../../src/index.ts";

const name = process.argv[2];
const node = await startNode({ ...optionsFromEnvironment(), name });
const pubsub = createPubSub(node, { name: "game" });

const chargeCard = () => new Promise(() => {});
const saveScore = () => sleep(100);
const playerSession = () => {};
const drawMove = () => {};
const rankPlayers = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_200);

// Healthy work, so that a trouble is not the only row of its list.
node.spawn(function greetPlayer() {});
setInterval(() => pubsub.broadcast("lobby", "hello"), 250);

if (name === "game-1") {
  const payments = node.spawn(chargeCard);
  await node.names.register("payments", payments);
  for (let order = 0; order < 4; order++) node.send(payments, { order });

  const scores = node.spawn(saveScore);
  await node.names.register("scores", scores);
  for (let score = 0; score < 2_000; score++) node.send(scores, { score });
  setInterval(() => node.send(scores, { score: 0 }), 25);
} else if (name === "game-2") {
  for (let player = 0; player < 65_000; player++) node.spawn(playerSession);
  pubsub.subscribe("arena:7", drawMove);
} else {
  const leaderboard = node.spawn(rankPlayers);
  await node.names.register("leaderboard", leaderboard);
  await node.call(leaderboard, "rank");

  setInterval(() => {
    for (let x = 0; x < 20; x++) pubsub.broadcast("arena:7", { x });
  }, 20);
}
console.log("troubles planted");
