import { readdirSync, readFileSync } from "node:fs";

/** Sends a signal to every process in the group. Does nothing if the group is empty. */
export function signalGroup(group: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-group, signal);
  } catch {
    // The group is empty.
  }
}

/** True if any process in the group is still running. */
export function isGroupRunning(group: number): boolean {
  try {
    process.kill(-group, 0);
  } catch (error) {
    // EPERM means that a process exists, but this process may not signal it.
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
  return !hasOnlyZombies(group);
}

/**
 * True if the group has only zombies. A zombie keeps its pid until it is reaped, which many containers never do for orphans. Only
 * Linux's /proc reveals zombies; elsewhere, any process that can be signalled counts as running.
 */
function hasOnlyZombies(group: number): boolean {
  try {
    const members = readdirSync("/proc")
      .filter((name) => /^\d+$/.test(name))
      .map(readStat)
      .filter((stat) => stat?.group === group);
    return members.length > 0 && members.every((stat) => stat?.state === "Z" || stat?.state === "X");
  } catch {
    return false;
  }
}

function readStat(pid: string): { readonly state: string; readonly group: number } | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    // Parse after the program name, which may itself contain spaces and parentheses.
    const [state = "", , group] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return { state, group: Number(group) };
  } catch {
    // The process has exited in the meantime.
    return undefined;
  }
}
