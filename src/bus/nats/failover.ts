import { type Clock, pause } from "../../kernel/clock.ts";
import type { Link } from "./link.ts";

/** Pause between dials that found no other server. */
const REDIAL_MS = 250;

interface FailoverOptions<Dialed> {
  readonly clock: Clock;
  /** How long the link must deliver nothing before another server is dialed. */
  readonly silentMs: number;
  dial(signal: AbortSignal): Promise<Dialed>;
  takeOver(dialed: Dialed): void;
}

/**
 * Pings the link's server, and looks for another one while the link delivers nothing. Ends with the reply, or with the link.
 *
 * Dropping a link loses what its server still holds for this client. So silence alone is not enough: the only server, or the
 * path to all of them, may just have stalled. A different server must answer before the link delivers another byte.
 */
export async function failOverIfSilent<Dialed extends { readonly link: Link }>(
  link: Link,
  { clock, dial, silentMs, takeOver }: FailoverOptions<Dialed>,
): Promise<void> {
  const done = new AbortController();
  const { signal } = done;
  const end = (): void => done.abort();
  link.ping().then(end, end);
  while (!signal.aborted) {
    const { bytesRead } = link;
    const isSilent = (): boolean => !signal.aborted && !link.hasEnded && link.bytesRead === bytesRead;
    await pause(clock, silentMs, signal);
    while (isSilent()) {
      const dialed = await dial(signal).catch(() => undefined);
      // If this process has stalled, both sockets may have data, and the old one may be read second.
      await new Promise<void>((resolve) => clock.endOfTurn(resolve));
      if (
        isSilent() &&
        dialed?.link.hasEnded === false &&
        dialed.link.info?.server_id !== link.info?.server_id
      ) {
        takeOver(dialed);
        return;
      }
      dialed?.link.destroy();
      await pause(clock, REDIAL_MS, signal);
    }
  }
}
