import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { aroundAll, aroundEach } from "vitest";
import { LeakCheck, leftovers, pendingStops } from "./leaks.ts";

// Vitest runs this setup file before each test file, so these hooks wrap all hooks of the test file.
const CHANNEL = "rollcall:gauges";
const check = new LeakCheck();
subscribe(CHANNEL, check.onEvent);

async function runAndCheck(run: () => Promise<void>): Promise<void> {
  const earlier = pendingStops.length;
  await run();
  for (const stop of pendingStops.splice(earlier).reverse()) await stop();
  const leaks = await check.leaks(leftovers.splice(0));
  if (leaks.length > 0) throw new Error(`Leaks (see "Leaks" in CONTRIBUTING.md):\n${leaks.join("\n")}`);
}

aroundEach((runTest) => runAndCheck(runTest));

aroundAll(async (runFile) => {
  try {
    await runAndCheck(runFile);
  } finally {
    pendingStops.length = 0;
    unsubscribe(CHANNEL, check.onEvent);
  }
});
