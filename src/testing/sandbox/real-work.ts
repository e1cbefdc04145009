import { createHook } from "node:async_hooks";
import type { ChildProcess } from "node:child_process";
import nodeCrypto, { subtle } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { isPromise } from "node:util/types";
import zlib from "node:zlib";
import { IS_NODE } from "../../kernel/environment/runtime.ts";
import { MAX_TIMER_MS, monotonicNow } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { currentProcess, type SimulatedProcess } from "./process.ts";
import {
  type Call,
  type Callable,
  framesAbove,
  isApplicationFrame,
  type Restore,
  replace,
} from "./replace.ts";
import { Timeout } from "./timers.ts";

/** Virtual time waits this long for one request or child process. A read from a pipe may never end. */
const MAX_REQUEST_MS = 5_000;
/** Virtual time waits for so many real immediates in a row. A longer chain may be polling for it. */
const MAX_IMMEDIATES = 1_000;
const SYSTEM_REQUEST = /^(FSREQ|FILEHANDLECLOSEREQ|GETADDRINFOREQ)/;
const CRYPTO_REQUEST = /^[A-Z\d]+(?<!HTTPCLIENT)REQUEST$/;
const CRYPTO_JOB = /^(argon2|checkPrime|generate(Key|KeyPair|Prime)|hkdf|pbkdf2|scrypt|sign|verify)$/;
const ZLIB_JOB = /^((de|in)flate(Raw)?|(g|gun|un)zip|(brotli|zstd)(Compress|Decompress))$/;
const TIMER_FRAME = /[( ]node:(internal\/)?(async_hooks|timers)/;

/** The fields of a real timer that Node.js has kept stable, though undocumented. */
interface RealTimeout extends NodeJS.Timeout {
  _idleTimeout: number;
  readonly _repeat: number | null;
  readonly _timerArgs?: unknown[];
  _onTimeout(...args: unknown[]): void;
}

/** Notices the real asynchronous work that simulated code starts, which virtual time would otherwise run away from. */
export class RealWork {
  /** The kinds of real work that virtual time has not waited for. */
  readonly unawaited = new Set<string>();
  /** Each child process whose output is still open, with the end of the wait for it. */
  readonly #children = new Map<ChildProcess & { readonly _handle?: { hasRef?(): boolean } | null }, number>();
  /** Each request, by its async id, promise or callback, with the end of the wait for it. */
  readonly #requests = new Map<number | object, number>();
  /** Enabled by the first request, because it runs for every promise. */
  readonly #endings = createHook({ before: (id) => void this.#requests.delete(id) });
  #lastImmediate: { readonly _destroyed?: boolean } | undefined;
  #immediates = 0;

  watch(): Restore {
    const init = (id: number, type: string, _trigger: number, resource: object): void => {
      if (type === "PROMISE") return;
      const caller = currentProcess();
      if (caller === undefined) return;
      if (type === "Timeout") {
        const frame = framesAbove(init).find((each) => !TIMER_FRAME.test(each));
        // Test runners keep real timers on purpose, and so does the real clock.
        if (isApplicationFrame(frame) && !isOfRealClock(frame)) adopt(caller, resource as RealTimeout);
      } else if (SYSTEM_REQUEST.test(type)) this.#add(id);
      else if (CRYPTO_REQUEST.test(type)) this.#watchJob(id, resource as { run: Callable });
      else if (type === "Immediate") this.#lastImmediate = resource;
      else if (type === "ZLIB") this.#watchWrites(id, resource as { write: Callable });
      else if (type === "WORKER") this.unawaited.add("a worker thread");
      else if (type === "TCPCONNECTWRAP") this.unawaited.add("a real connection");
    };
    subscribe("child_process", this.#onChild);
    const starts = createHook({ init }).enable();
    const restores = IS_NODE
      ? []
      : [
          ...this.#watchWebCrypto(),
          ...this.#watchCallbacks(nodeCrypto, CRYPTO_JOB),
          ...this.#watchCallbacks(zlib, ZLIB_JOB),
        ];
    return () => {
      for (const restore of restores) restore();
      unsubscribe("child_process", this.#onChild);
      starts.disable();
      this.#endings.disable();
    };
  }

  /** True while a file request, a job of node:crypto or node:zlib, a child process, a real immediate or an `import()` is under way. */
  get isPending(): boolean {
    if (this.#lastImmediate?._destroyed !== false) this.#immediates = 0;
    else if (this.#immediates++ < MAX_IMMEDIATES) return true;
    if (this.#awaitsChild()) return true;
    if (this.#requests.size === 0) return isVitestImporting();
    for (const [request, untilMs] of this.#requests)
      if (monotonicNow(realClock) > untilMs) this.#requests.delete(request);
    return true;
  }

  readonly #onChild = (message: unknown): void => {
    if (currentProcess() === undefined) return;
    const { process: child } = message as { process: ChildProcess };
    this.#children.set(child, monotonicNow(realClock) + MAX_REQUEST_MS);
    child.once("close", () => this.#children.delete(child));
  };

  #awaitsChild(): boolean {
    for (const [child, untilMs] of this.#children) {
      // An unreferenced child, such as a compiler's service, is meant to keep running.
      if (child._handle?.hasRef?.() !== false && monotonicNow(realClock) <= untilMs) return true;
      this.#children.delete(child);
      this.unawaited.add("a long-running child process");
    }
    return false;
  }

  /** A zlib stream has one resource for all its jobs. */
  #watchWrites(id: number, handle: { write: Callable }): void {
    const { write } = handle;
    const sandbox = currentProcess()?.sandbox;
    handle.write = (...args) => {
      if (sandbox?.isOver === false) this.#add(id);
      return write.apply(handle, args);
    };
  }

  /** A job of node:crypto calls `ondone`, or is synchronous. From Node.js 26 on, a job of Web Crypto returns a promise instead. */
  #watchJob(id: number, job: { run: Callable }): void {
    const { run } = job;
    job.run = (...args) => {
      if ("ondone" in job) this.#add(id);
      return this.#follow(run.apply(job, args));
    };
  }

  /** Bun and Deno do not report their jobs to async hooks. */
  #watchWebCrypto(): Restore[] {
    return Object.getOwnPropertyNames(Object.getPrototypeOf(subtle))
      .filter((name) => name !== "constructor")
      .flatMap((name) => replace(subtle, { [name]: ({ args, real }) => this.#follow(real(...args)) }));
  }

  #watchCallbacks(owner: object, jobs: RegExp): Restore[] {
    const watched = ({ args, real }: Call): unknown => {
      const callback = args.at(-1);
      if (typeof callback !== "function") return real(...args);
      let isDone = false;
      const done: Callable = (...results) => {
        isDone = true;
        this.#requests.delete(done);
        return callback(...results);
      };
      const result = real(...args.slice(0, -1), done);
      if (!isDone) this.#requests.set(done, monotonicNow(realClock) + MAX_REQUEST_MS);
      return result;
    };
    return Object.keys(owner).flatMap((name) => (jobs.test(name) ? replace(owner, { [name]: watched }) : []));
  }

  #follow(result: unknown): unknown {
    if (!isPromise(result)) return result;
    this.#requests.set(result, monotonicNow(realClock) + MAX_REQUEST_MS);
    return result.finally(() => this.#requests.delete(result));
  }

  #add(id: number): void {
    this.#requests.set(id, monotonicNow(realClock) + MAX_REQUEST_MS);
    this.#endings.enable();
  }
}

function isOfRealClock(frame: string | undefined): boolean {
  return frame?.includes(`${realClock.after.name} [as after]`) === true;
}

/** Vitest fetches modules from another process, so no file request shows. */
function isVitestImporting(): boolean {
  const { __vitest_worker__: worker } = globalThis as {
    __vitest_worker__?: { resolvingModules?: Set<string> };
  };
  return (worker?.resolvingModules?.size ?? 0) > 0;
}

/**
 * Moves a real timer to virtual time, before Node.js has scheduled it. Such a timer comes from a reference that was taken before
 * the simulation, as in `const sleep = promisify(setTimeout)`.
 */
function adopt(caller: SimulatedProcess, real: RealTimeout): void {
  const { cleanups } = caller.sandbox;
  // Node.js 26 forgets the arguments when the timer is closed.
  const { _onTimeout: callback, _repeat: repeat, _timerArgs: args = [] } = real;
  const close = (): void => {
    cleanups.delete(close);
    real.close();
    // Only the user's own `clearTimeout` may leave this empty, because a timer that has fired can be refreshed.
    real._onTimeout = callback;
  };
  const fire = (): void => {
    const isCleared = !real._onTimeout;
    if (isCleared || repeat === null) close();
    if (isCleared) virtual.close();
    else callback.apply(real, args);
  };
  const virtual = new Timeout(caller, [fire, real._idleTimeout], repeat !== null);
  real._idleTimeout = MAX_TIMER_MS;
  real.refresh = () => {
    virtual.refresh();
    return real;
  };
  cleanups.add(close);
}
