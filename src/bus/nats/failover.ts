import { type Clock, pause } from "../../kernel/time/clock.ts";
import type { Link } from "./link.ts";

/** Pause between dials that found no other server. */
const REDIAL_MS = 250;

/** How long the link must stay silent after another server has answered. Servers that stalled together do not resume at once. */
const RESUME_MS = 300;

/** How long the other server has to answer a ping. */
const REACH_MS = 2_500;

interface FailoverOptions<Dialed> {
  readonly clock: Clock;
  /** The silent link subscribes to all subjects one level below this one, and ignores empty messages there. */
  readonly inbox: string;
  /** How long the link must deliver nothing before another server is dialed. */
  readonly silentMs: number;
  dial(signal: AbortSignal): Promise<Dialed>;
  takeOver(dialed: Dialed): void;
}

/**
 * Pings the link's server, and looks for another one while the link delivers nothing. Ends with the reply, or with the link.
 *
 * Dropping a link loses what its server still holds for this client. So silence alone is not enough: the only server, or the
 * path to all of them, may just have stalled. A different server, with a path to this one, must answer before the link
 * delivers another byte.
 */
export async function failOverIfSilent<Dialed extends { readonly link: Link }>(
  link: Link,
  { clock, dial, inbox, silentMs, takeOver }: FailoverOptions<Dialed>,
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
      const isOther = dialed !== undefined && dialed.link.info?.server_id !== link.info?.server_id;
      const isUsable = isOther && isSilent() && (await reachesInbox(dialed.link, inbox, clock, signal));
      if (isUsable) await pause(clock, RESUME_MS, signal);
      // If this process has stalled, both sockets may have data, and the old one may be read second.
      await new Promise<void>((resolve) => clock.endOfTurn(resolve));
      if (isUsable && isSilent() && !dialed.link.hasEnded) {
        takeOver(dialed);
        return;
      }
      dialed?.link.destroy();
      await pause(clock, REDIAL_MS, signal);
    }
  }
}

/** False if the link's server knows no subscriber of the inbox. It is then cut off from the cluster, and would isolate the node. */
async function reachesInbox(link: Link, inbox: string, clock: Clock, signal: AbortSignal): Promise<boolean> {
  const giveUp = (): void => link.destroy();
  // The only possible message is "no responders".
  link.attach({ onMessage: giveUp, onRefusal: giveUp, onInfo() {}, onEnd() {} });
  link.command(`SUB ${inbox}.reach-reply 0\r\n`);
  link.publish(`${inbox}.reach`, new Uint8Array(0), `${inbox}.reach-reply`);
  link.command("UNSUB 0\r\n");
  const cancel = clock.after(REACH_MS, giveUp);
  signal.addEventListener("abort", giveUp);
  await link.ping().catch(() => undefined);
  signal.removeEventListener("abort", giveUp);
  cancel();
  return !link.hasEnded;
}
