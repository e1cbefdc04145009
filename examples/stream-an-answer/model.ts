import { setTimeout as sleep } from "node:timers/promises";

export async function* tokens(question: string, signal: AbortSignal) {
  yield `You asked: ${question}\n\n`;
  for (let count = 1; count <= 100; count++) yield await sleep(100, `${count} `, { signal });
}
