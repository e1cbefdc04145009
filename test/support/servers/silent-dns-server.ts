import { createSocket } from "node:dgram";
import { getServers, setServers } from "node:dns";

/**
 * Points this process's direct DNS queries at a server that never replies, while `work` runs. Lookups through the
 * operating system's resolver are not affected.
 *
 * @returns the number of DNS queries received
 */
export async function withSilentDnsServer(work: () => Promise<void>): Promise<number> {
  const silent = createSocket("udp4");
  await new Promise<void>((resolve) => silent.bind(0, "127.0.0.1", resolve));
  let questions = 0;
  silent.on("message", () => {
    questions += 1;
  });
  const usual = getServers();
  setServers([`127.0.0.1:${silent.address().port}`]);
  try {
    await work();
  } finally {
    setServers(usual);
    silent.close();
  }
  return questions;
}
