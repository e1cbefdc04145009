import { parseAddress, type ServerAddress } from "../clients/nats/address.ts";
import { readGreeting } from "../clients/nats/greeting.ts";
import { realClock } from "../runtime/real-clock.ts";
import type { Environment } from "./environment.ts";

/** How long a server may take to answer. */
export const REPLY_TIMEOUT_MS = 3_000;

/** Returns a NATS server's INFO greeting, or an error message if it cannot be read. */
export async function fetchServerInfo({
  host,
  port,
}: ServerAddress): Promise<Readonly<Record<string, unknown>> | string> {
  const { signal } = new AbortController();
  const greeting = await readGreeting({ host, port, timeoutMs: REPLY_TIMEOUT_MS, clock: realClock, signal });
  return greeting.kind === "greeted" ? greeting.info : greeting.error.message;
}

export function natsAddresses({ nats = [] }: Environment): readonly ServerAddress[] {
  return nats.map(parseAddress).filter((address) => address !== undefined);
}
