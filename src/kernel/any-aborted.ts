/** Returns a signal that aborts as soon as any input does, with its reason. `AbortSignal.any` needs Node.js 20.3. */
export function anyAborted(...signals: readonly AbortSignal[]): AbortSignal {
  const controller = new AbortController();
  for (const signal of signals) {
    const forward = (): void => controller.abort(signal.reason);
    if (signal.aborted) forward();
    else signal.addEventListener("abort", forward, { once: true });
  }
  return controller.signal;
}
