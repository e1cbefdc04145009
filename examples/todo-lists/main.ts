import { type ChildProcess, fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";

/* Starts two nodes, and starts each again that is killed. */

const SITE = fileURLToPath(new URL(`./site${extname(import.meta.url)}`, import.meta.url));

const firstPort = Number(process.env["PORT"] || 4400);
const ports = [firstPort, firstPort + 1].map(String);
const env = {
  // Without `NATS_URL` the nodes meet on this port of this machine.
  ROLLCALL_BUS_PORT: "4229",
  TOKEN_SECRET: randomBytes(32).toString("hex"),
  ...process.env,
};
const sites = new Set<ChildProcess>();
let isEnding = false;

console.log("Open both addresses, as two people. Ctrl-C ends the nodes.");
for (const port of ports) start(port);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, end);

function start(port: string): void {
  const site = fork(SITE, [port, ...ports], { env, execArgv: process.execArgv });
  sites.add(site);
  site.once("exit", (code, signal) => {
    sites.delete(site);
    if (signal === "SIGKILL" && !isEnding) return start(port);
    // One that cannot start ends the other too.
    if (code) process.exitCode = code;
    end();
  });
}

function end(): void {
  isEnding = true;
  for (const site of sites) site.kill("SIGTERM");
}
