interface Page {
  readonly window?: Partial<EventTarget>;
  readonly document?: Partial<EventTarget> & { readonly visibilityState?: string };
}

/** Chromium does not always fire `visibilitychange` when a frozen page resumes. */
const EVENTS = ["online", "offline", "pagehide", "pageshow", "visibilitychange", "resume"];

/**
 * Reports the events after which a connection may be dead, or possible again. Outside a browser there are none.
 *
 * @returns a function that removes the listeners
 */
export function watchPage(onEvent: (type: string) => void): () => void {
  // A worker has no `window`, but gets `online` and `offline`.
  const { window = globalThis as Page["window"], document } = globalThis as Page;
  const listener = ({ type }: Event): void => {
    if (type !== "visibilitychange" || document?.visibilityState !== "hidden") onEvent(type);
  };
  const each = (method: "addEventListener" | "removeEventListener"): void => {
    for (const target of [window, document]) for (const type of EVENTS) target?.[method]?.(type, listener);
  };
  each("addEventListener");
  return () => each("removeEventListener");
}
