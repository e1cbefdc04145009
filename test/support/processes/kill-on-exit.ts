import { type ChildProcess, spawn } from "node:child_process";

/**
 * Kills a child process when this process exits, even by SIGKILL: a helper shell waits for a pipe from this process to
 * close. Exit handlers do not run after SIGKILL, and a suspended child cannot notice that its parent is gone.
 *
 * @param directory a directory to remove at the same time
 */
export function killOnExit(child: ChildProcess, directory?: string): void {
  // The spawn failed. The caller gets an "error" event.
  if (child.pid === undefined) return;
  const script = `read -r _; kill -9 "$0"${directory === undefined ? "" : '; rm -rf "$1"'}`;
  const watcher = spawn(
    "sh",
    ["-c", script, `${child.pid}`, ...(directory === undefined ? [] : [directory])],
    {
      stdio: ["pipe", "ignore", "ignore"],
      // Ctrl-C signals the whole process group, and must not kill the cleanup shell.
      detached: true,
    },
  );
  // Otherwise the cleanup shell would keep this process alive.
  watcher.unref();
  child.once("exit", () => watcher.kill("SIGKILL"));
}
