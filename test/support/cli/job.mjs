import { appendFileSync, readFileSync } from "node:fs";

/*
 * A job for the CLI to run while it holds a name: `node job.mjs FILE [MODE]`. All jobs append their events to one file,
 * so the line order is the event order. On start, a job records which earlier jobs are still alive.
 */
const [, , file, mode = "plain"] = process.argv;
const write = (kind, more = {}) => {
  const { pid, ppid } = process;
  const { JOB_OF: of, ROLLCALL_FENCING_TOKEN: token } = process.env;
  appendFileSync(file, `${JSON.stringify({ kind, pid, ppid, of, token, ...more })}\n`);
};

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

/** A zombie process has already exited and only waits to be reaped, so it does not count as running. */
function runs(pid) {
  if (!isAlive(pid)) return false;
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
  } catch {
    return isAlive(pid);
  }
}

const before = readFileSync(file, { encoding: "utf8", flag: "a+" });
const pids = before
  .split("\n")
  .slice(0, -1)
  .map((line) => JSON.parse(line).pid);
write("start", { alive: [...new Set(pids)].filter((pid) => pid !== process.pid && runs(pid)) });

process.on("SIGTERM", () => {
  write("asked");
  if (mode === "stubborn") return;
  // In "slow" mode, simulate a job that needs time to finish its work.
  setTimeout(
    () => {
      write("end");
      process.exit(3);
    },
    mode === "slow" ? 700 : 0,
  );
});
setInterval(() => write("tick"), 10);
