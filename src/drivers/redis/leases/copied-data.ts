/** Waiting does not help. Leases need no backup, but any other data on that server must be saved first. */
export const COPIED_DATA =
  "The server has the data of another lease server, as after a restore from that server's backup. Unless its address leads to the wrong server, stop it, delete its data files, and restart it empty";

/** True if a stored configuration lists the address `key`, but was written for another of its servers. */
export function isCopied(configuration: string | undefined, key: string): boolean {
  try {
    const { server, servers } = JSON.parse(configuration ?? "");
    return servers.includes(key) && servers[server] !== key;
  } catch {
    return false;
  }
}
