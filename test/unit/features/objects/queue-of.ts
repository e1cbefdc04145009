import { type QueuedCall, TurnQueue } from "../../../../src/features/objects/turn-queue.ts";

export function queueOf<T extends QueuedCall>(turns: readonly T[]): TurnQueue<T> {
  const queue = new TurnQueue<T>();
  for (const turn of turns) queue.push(turn);
  return queue;
}
