import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { parseArgs } from "node:util";
import { EXIT, exitCodeOfSignal } from "../../src/cli/exit-codes.ts";
import { Interrupts } from "../../src/cli/interrupts.ts";
import { readVariable } from "../../src/kernel/environment/variables.ts";
import { realClock } from "../../src/kernel/time/real-clock.ts";
import { DemoCluster, DemoStepError } from "./demo-cluster.ts";
import { createTerminalOutput, DemoPrinter } from "./printer.ts";
import { runDemoSteps } from "./scenario.ts";

/*
 * `npm run demo` shows Rollcall's features in one terminal in half a minute, with real processes, and verifies each
 * step. `npm run demo -- --once` exits after the last step, with exit code 0 only if every step succeeded.
 */

const HELP_TEXT = `Usage: rollcall demo [--once | --shop]
In a clone: npm run demo [-- --once | --shop]

Starts five nodes on this machine and shows how they react to faults. They use the embedded bus, or NATS if
NATS_URL is set. At the end the nodes keep running until Ctrl-C, so that you can try things. With --once they stop.

With --shop, runs a sample application instead, and serves the live page for it until Ctrl-C.`;

async function main(): Promise<number> {
  const mode = parseDemoMode();
  if (mode === "help" || mode === "invalid") {
    process.stdout.write(`${HELP_TEXT}\n`);
    return mode === "help" ? 0 : EXIT.usage;
  }
  if (mode === "shop") {
    // Only this mode needs the packages of channels and the HTTP API.
    const { runShop } = await import("./shop.ts");
    await runShop(await findFreePort(), waitForInterrupt());
    return 0;
  }
  const printer = new DemoPrinter(createTerminalOutput(process.stdout, process.env), realClock);
  const demo = new DemoCluster(printer, realClock);
  const interrupted = waitForInterrupt();
  const natsUrl = readVariable(process.env, "NATS_URL");
  const bus = natsUrl === undefined ? { port: await findFreePort() } : { servers: natsUrl.split(",") };
  // A unique cluster name and port keep the demo apart from other demos and from the user's own clusters.
  const cluster = `demo-${process.pid}-${realClock.now().wallMs.toString(36)}`;
  printer.printTitle(
    "Rollcall: names, groups and failure detection for a cluster of Node.js processes",
    `Over ${natsUrl === undefined ? "the embedded bus" : "NATS"}. Times are seconds since the start.`,
  );
  try {
    const ended = await Promise.race([
      runDemoSteps(demo, { cluster, bus }).then(() => "completed" as const),
      interrupted,
    ]);
    if (ended === "interrupted") return exitCodeOfSignal("SIGINT");
    printer.printPlainText(`\nDone. All ${printer.passedCheckCount} claims were checked.`);
    if (mode === "stay") await keepClusterRunning(demo, interrupted);
    return 0;
  } catch (error) {
    if (!(error instanceof DemoStepError)) printer.printError(String(error));
    demo.printNodeLogs();
    return 1;
  } finally {
    printer.mute();
    await demo.stop();
  }
}

function parseDemoMode(): "once" | "stay" | "shop" | "help" | "invalid" {
  try {
    const { values } = parseArgs({
      options: {
        once: { type: "boolean" },
        shop: { type: "boolean" },
        help: { type: "boolean", short: "h" },
      },
    });
    if (values.help === true) return "help";
    if (values.shop === true) return values.once === true ? "invalid" : "shop";
    return values.once === true ? "once" : "stay";
  } catch {
    return "invalid";
  }
}

/** Returns a port that was free a moment ago. The OS does not reuse a port immediately. */
async function findFreePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, "close");
  return port;
}

function waitForInterrupt(): Promise<"interrupted"> {
  return new Promise((resolve) => {
    new Interrupts(["SIGINT", "SIGTERM"]).signal.addEventListener("abort", () => resolve("interrupted"));
  });
}

/** Keeps the nodes running so that the user can experiment, and prints the events that they observe. */
async function keepClusterRunning(demo: DemoCluster, interrupted: Promise<unknown>): Promise<void> {
  const { printer } = demo;
  printer.printPlainText(
    "\nThe nodes keep running. Try this in another terminal, and see here what the other nodes notice:",
  );
  for (const { name, osPid } of demo.runningNodes) printer.printPlainText(`  kill -9 ${osPid}     # ${name}`);
  printer.printPlainText("Press Ctrl-C to stop.\n");
  for (const child of demo.runningNodes) {
    child.onEvent = ({ atMs, event }) => {
      const { kind, ...details } = event;
      printer.printEvent(atMs, `${child.name} saw ${kind} ${Object.values(details).join(", ")}`);
    };
  }
  await Promise.race([interrupted, demo.waitForAllNodesToExit()]);
}

process.exitCode = await main();
