import {
  CAIRO_NODE_NAME,
  callServiceAndCheckReply,
  DELHI_NODE_NAME,
  DEMO_STEP_TIMEOUT_MS,
  FAILURE_DETECTION_TIMEOUT_MS,
  LIMA_NODE_NAME,
  NODES_ALIVE_AFTER_CRASH,
  OSLO_NODE_NAME,
  PERTH_NODE_NAME,
} from "./cluster-layout.ts";
import { type DemoCluster, DemoStepError } from "./demo-cluster.ts";
import { RequestError } from "./node-process.ts";
import {
  checkEachNodeSawEventOnce,
  checkGroupMembers,
  checkNodesUp,
  checkWhichNodeOwnsName,
  formatElapsed,
} from "./view-checks.ts";

/** Timeout after which the demo retries a call that was lost when the bus went down. */
const CALL_RETRY_TIMEOUT_MS = 200;

export async function killOneNode(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printSection("lima is killed with SIGKILL. It cannot say goodbye or clean up.");
  await demo.getNodeByName(OSLO_NODE_NAME).request("monitor", { name: "billing" });
  printer.printInfo('oslo monitors the process behind "billing"');
  const killedAtMs = demo.now();
  await demo.getNodeByName(LIMA_NODE_NAME).kill();
  printer.printInjectedFault(`kill -9 ${demo.getNodeByName(LIMA_NODE_NAME).osPid}`);
  await demo.waitUntilCheckPasses(
    "the four other nodes noticed, and each removed lima's names and members",
    DEMO_STEP_TIMEOUT_MS,
    (views) => [
      ...checkNodesUp(views, NODES_ALIVE_AFTER_CRASH),
      ...checkCleanupAfterCrash(demo, killedAtMs),
      ...checkGroupMembers(views, [CAIRO_NODE_NAME, DELHI_NODE_NAME, PERTH_NODE_NAME, PERTH_NODE_NAME]),
    ],
    () => {
      for (const { nodeName, atMs, event } of demo.getObservedEventsOfKind("nodeDown", killedAtMs)) {
        printer.printEvent(
          atMs,
          `${nodeName}: lima is down (${event.reason}), ${formatElapsed(killedAtMs, atMs, "kill")}`,
        );
      }
    },
  );
  await demo.waitUntilCheckPasses("the monitor fired, once", DEMO_STEP_TIMEOUT_MS, () => {
    const fired = demo.getObservedEventsOfKind("monitorFired", killedAtMs).length;
    return fired === 1 ? [] : [`it to fire once, but it did so ${fired} times`];
  });
  await demo.waitUntilCheckPasses(
    '"billing" failed over: all four nodes see it on delhi',
    DEMO_STEP_TIMEOUT_MS,
    (views) => checkWhichNodeOwnsName(views, "billing", DELHI_NODE_NAME),
    () => {
      const moved = demo
        .getObservedEventsOfKind("registered", killedAtMs)
        .filter(({ event }) => event.name === "billing");
      for (const { nodeName, atMs } of moved)
        printer.printEvent(
          atMs,
          `${nodeName}: "billing" is on delhi, ${formatElapsed(killedAtMs, atMs, "kill")}`,
        );
    },
  );
  await callServiceAndCheckReply(demo, OSLO_NODE_NAME, "billing", DELHI_NODE_NAME);
}

function checkCleanupAfterCrash(demo: DemoCluster, sinceMs: number): string[] {
  const down = demo.getObservedEventsOfKind("nodeDown", sinceMs);
  const freed = demo.getObservedEventsOfKind("unregistered", sinceMs);
  const left = demo.getObservedEventsOfKind("left", sinceMs);
  return [
    ...checkEachNodeSawEventOnce(
      down,
      "that lima is down",
      NODES_ALIVE_AFTER_CRASH,
      ({ node }) => node === LIMA_NODE_NAME,
    ),
    ...checkEachNodeSawEventOnce(
      freed,
      "that billing is free",
      NODES_ALIVE_AFTER_CRASH,
      ({ name, node }) => name === "billing" && node === LIMA_NODE_NAME,
    ),
    ...checkEachNodeSawEventOnce(
      left,
      "that lima's member left",
      NODES_ALIVE_AFTER_CRASH,
      ({ node }) => node === LIMA_NODE_NAME,
    ),
  ];
}

export async function killNodeRunningBroker(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printSection("oslo is killed too. It hosted the bus, so another node takes over.");
  const killedAtMs = demo.now();
  await demo.getNodeByName(OSLO_NODE_NAME).kill();
  printer.printInjectedFault(`kill -9 ${demo.getNodeByName(OSLO_NODE_NAME).osPid}`);
  await callUntilAnswered(demo, PERTH_NODE_NAME, "billing");
  printer.printInfo(
    `perth calls "billing", over the new bus: answered ${formatElapsed(killedAtMs, demo.now(), "kill")}`,
  );
  await demo.getNodeByName(DELHI_NODE_NAME).request("serve", { name: "audit" });
  printer.printInfo('delhi registers "audit"');
  await demo.waitUntilCheckPasses(
    "the three other nodes lost only oslo, and continue",
    FAILURE_DETECTION_TIMEOUT_MS,
    (views) => [
      ...checkNodesUp(views, [CAIRO_NODE_NAME, DELHI_NODE_NAME, PERTH_NODE_NAME]),
      ...demo
        .getObservedEventsOfKind("nodeDown", killedAtMs)
        .filter(({ event }) => event.node !== OSLO_NODE_NAME)
        .map(({ nodeName, event }) => `${nodeName} not to declare ${event.node} down`),
      ...checkWhichNodeOwnsName(views, "billing", CAIRO_NODE_NAME),
      ...checkWhichNodeOwnsName(views, "search", CAIRO_NODE_NAME),
      ...checkWhichNodeOwnsName(views, "audit", DELHI_NODE_NAME),
    ],
    () => {
      for (const { nodeName, atMs, event } of demo.getObservedEventsOfKind("nodeDown", killedAtMs)) {
        printer.printEvent(
          atMs,
          `${nodeName}: ${event.node} is down (${event.reason}), ${formatElapsed(killedAtMs, atMs, "kill")}`,
        );
      }
    },
  );
}

/** Retries a call until it succeeds: a message that is in flight when the bus goes down is lost. */
async function callUntilAnswered(demo: DemoCluster, from: string, name: string): Promise<void> {
  const deadlineMs = demo.now() + FAILURE_DETECTION_TIMEOUT_MS;
  for (;;) {
    try {
      await demo.getNodeByName(from).request("call", { name, timeoutMs: CALL_RETRY_TIMEOUT_MS });
      return;
    } catch (error) {
      if (!(error instanceof RequestError)) throw error;
      if (demo.now() > deadlineMs) throw new DemoStepError("no answer", { cause: error });
      await demo.sleep(CALL_RETRY_TIMEOUT_MS / 10);
    }
  }
}
