import { Timer } from "./timing.ts";

interface Page {
  readonly window?: Partial<EventTarget>;
  readonly document?: Partial<EventTarget> & { readonly visibilityState?: string };
}

type Method = "addEventListener" | "removeEventListener";

/** Chromium does not always fire `visibilitychange` when a frozen page resumes. */
const EVENTS = ["online", "offline", "pagehide", "pageshow", "visibilitychange", "resume"];
const CAPTURE = { capture: true };

/**
 * Reports the events after which a connection may be dead, or possible again. Outside a browser there are none. Each `pagehide` is
 * followed by `left`, once the page's own listeners have run.
 *
 * @returns a function that removes the listeners
 */
export function watchPage(onEvent: (type: string) => void): () => void {
  // A worker has no `window`, but gets `online` and `offline`.
  const { window = globalThis as Page["window"], document } = globalThis as Page;
  const timer = new Timer();
  let isLeaving = false;
  const leave = (): void => {
    isLeaving = false;
    timer.clear();
    onEvent("left");
  };
  // A page that is left gets `pagehide` and `visibilitychange`, in either order.
  const last = () => isLeaving && document?.visibilityState !== "visible" && leave();
  const eachLast = (method: Method): void => {
    for (const type of ["pagehide", "visibilitychange"]) window?.[method]?.(type, last);
  };
  const listener = ({ type }: Event): void => {
    if (type === "pagehide") {
      isLeaving = true;
      // Older versions of Safari fire no `visibilitychange` when a page is left.
      timer.set(0, leave);
    }
    // Adding it again puts it behind the listeners that the page has added since. That works only in the capture phase.
    (["removeEventListener", "addEventListener"] as const).forEach(eachLast);
    if (type !== "visibilitychange" || document?.visibilityState !== "hidden") onEvent(type);
  };
  const each = (method: Method): void => {
    for (const target of [window, document])
      for (const type of EVENTS) target?.[method]?.(type, listener, CAPTURE);
    eachLast(method);
    timer.clear();
  };
  each("addEventListener");
  return () => each("removeEventListener");
}
