import { AsyncLocalStorage } from "node:async_hooks";
import { withStore } from "../kernel/user-code.ts";

/** Shared by all nodes of the process, because a hook may call through another node than its own. */
const storage = new AsyncLocalStorage<OnStopContext>();
const open = new Set<OnStopContext>();

/**
 * The async context of an `onStop`, or of a call or hook that an `onStop` waits for. It identifies their calls through
 * `node.object()`, which name no caller. Timers and connections that inherit it stop counting once it is closed.
 */
export class OnStopContext {
  run(callback: () => unknown): unknown {
    open.add(this);
    return withStore(storage, this, callback);
  }

  close(): void {
    // Up to Node.js 22, an enabled `AsyncLocalStorage` slows down every promise of the process.
    if (open.delete(this) && open.size === 0) storage.disable();
  }
}

export function isInOnStopContext(): boolean {
  const context = open.size === 0 ? undefined : storage.getStore();
  return context !== undefined && open.has(context);
}
