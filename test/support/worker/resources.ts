import { createHook } from "node:async_hooks";

/** These are tracked with async hooks, because `process.getActiveResourcesInfo()` omits unreferenced timers. */
const TRACKED: ReadonlySet<string> = new Set(["Timeout", "Immediate", "TCPWRAP"]);

/** Tracks the open timers and sockets created since `begin`, including unreferenced ones. */
export class ResourceTracker {
  readonly #live = new Map<number, string>();

  begin(): void {
    createHook({
      init: (id, type) => {
        if (TRACKED.has(type)) this.#live.set(id, type);
      },
      destroy: (id) => {
        this.#live.delete(id);
      },
    }).enable();
  }

  get live(): readonly string[] {
    return [...this.#live.values()];
  }
}
