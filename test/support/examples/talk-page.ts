import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { vi } from "vitest";

const PAGE = new URL("../../../examples/phoenix-like-pubsub/page/", import.meta.url);
/** The folder that the page's scripts are copied to, together with a stub for the view. */
const TEMP_FOLDER = fileURLToPath(new URL("../../../.tmp/", import.meta.url));
const VIEW_FUNCTIONS = [
  "begin",
  "fly",
  "isNaming",
  "showHint",
  "showNodes",
  "showPeople",
  "showSelf",
  "showStatus",
];

/** In virtual time: a timeout longer than any of the page's own, and the polling interval. */
const WITHIN_MS = 10_000;
const STEP_MS = 10;

/** A Phoenix frame: `[join reference, reference, topic, event, payload]`. */
type Frame = readonly [string | null, string, string, string, Readonly<Record<string, unknown>>];

interface Visitor {
  readonly name: string;
  readonly rating: number | null;
}

/** The user actions that the page handles. */
interface UserActions {
  rate(rating: number): void;
  rename(name: string): void;
  cheer(emoji: string): void;
}

/**
 * Runs the example's `talk.js` with the Phoenix client, without a browser. The test plays the server: it reads the
 * page's frames from `said`, and replies with `answer`.
 */
export class TalkPage implements Disposable {
  /** The frames that the page has sent on the talk channel, and that the test has not read yet. */
  readonly said: Frame[] = [];
  readonly hints: string[] = [];
  /** The addresses that the page has gone to. */
  readonly moves: string[] = [];
  shown: Visitor | undefined;
  #actions: UserActions | undefined;
  #connection: FakeWebSocket | undefined;
  readonly #folder: string;
  readonly #kept = new Map<string, string>();

  /** Loads the page. The test must use fake timers. */
  static async open(): Promise<TalkPage> {
    const page = new TalkPage();
    await import(pathToFileURL(join(page.#folder, "talk.js")).href);
    return page;
  }

  private constructor() {
    mkdirSync(TEMP_FOLDER, { recursive: true });
    this.#folder = mkdtempSync(join(TEMP_FOLDER, "talk-page-"));
    for (const file of ["talk.js", "latest.js", "visitor.js"])
      copyFileSync(new URL(file, PAGE), join(this.#folder, file));
    const client = readFileSync(fileURLToPath(import.meta.resolve("phoenix")), "utf8");
    // Remove the source map reference, because the map is not copied.
    writeFileSync(join(this.#folder, "phoenix.mjs"), client.replace(/^\/\/# sourceMappingURL=.*$/m, ""));
    writeFileSync(join(this.#folder, "package.json"), '{ "type": "module" }');
    const lines = VIEW_FUNCTIONS.map(
      (name) => `export const ${name} = (...all) => talkPageView.${name}?.(...all);`,
    );
    writeFileSync(join(this.#folder, "view.js"), lines.join("\n"));
    this.#stubBrowserGlobals();
  }

  get actions(): UserActions {
    if (this.#actions === undefined) throw new Error("the page has not begun");
    return this.#actions;
  }

  /** The visitor data in session storage, which would survive a reload. */
  get remembered(): Visitor {
    return JSON.parse(this.#kept.get("visitor") ?? "null") as Visitor;
  }

  /** Returns the next frame that the page sends, and throws if it is not this event. */
  async says(event: string): Promise<Frame> {
    for (let passedMs = 0; this.said.length === 0 && passedMs < WITHIN_MS; passedMs += STEP_MS)
      await vi.advanceTimersByTimeAsync(STEP_MS);
    const [next] = this.said.splice(0, 1);
    if (next?.[3] !== event) throw new Error(`${event} was to be said, not ${JSON.stringify(next)}`);
    return next;
  }

  answer([joinRef, ref, topic]: Frame, status: "ok" | "error", response: object = {}): void {
    this.#connection?.deliver([joinRef, ref, topic, "phx_reply", { status, response }]);
  }

  /** Accepts a join, and sends the visitor name that the server has accepted. */
  welcome(join: Frame, payload: { readonly name: unknown; readonly problem?: string }): void {
    this.answer(join, "ok");
    this.#connection?.deliver([join[0], null, join[2], "welcome", payload]);
  }

  /** Simulates a channel crash, after which the client rejoins. */
  fail([joinRef, , topic]: Frame): void {
    this.#connection?.deliver([joinRef, joinRef, topic, "phx_error", {}]);
  }

  /** Breaks the connection, after which the page connects to the next node. */
  disconnect(): void {
    this.#connection?.end();
  }

  [Symbol.dispose](): void {
    vi.unstubAllGlobals();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #stubBrowserGlobals(): void {
    const kept = this.#kept;
    const begun = (connection: FakeWebSocket): void => {
      this.#connection = connection;
    };
    const onSend = (frame: Frame): void => {
      if (frame[2] === "talk:main") this.said.push(frame);
      else this.answer(frame, "ok");
    };
    vi.stubGlobal(
      "WebSocket",
      class extends FakeWebSocket {
        constructor() {
          super(onSend);
          begun(this);
        }
      },
    );
    vi.stubGlobal("sessionStorage", {
      getItem: (key: string) => kept.get(key) ?? null,
      setItem: (key: string, value: string) => kept.set(key, value),
    });
    const origin = "http://127.0.0.1:4300";
    vi.stubGlobal("location", {
      replace: (url: string) => this.moves.push(url),
      protocol: "http:",
      hostname: "127.0.0.1",
      origin,
      port: "4300",
    });
    const site = { node: "talk-1", ports: [4300, 4301, 4302], origins: [origin] };
    vi.stubGlobal("fetch", async () => ({ json: async () => site }));
    vi.stubGlobal("talkPageView", {
      begin: (actions: UserActions) => {
        this.#actions = actions;
      },
      isNaming: () => false,
      showHint: (hint: string) => this.hints.push(hint),
      showSelf: ({ name, rating }: Visitor) => {
        this.shown = { name, rating };
      },
    });
  }
}

/** The subset of WebSocket that the Phoenix client uses. */
class FakeWebSocket {
  readyState = 0;
  onopen: (() => void) | undefined;
  onclose: ((event: object) => void) | undefined;
  onmessage: ((event: { readonly data: string }) => void) | undefined;
  onerror: (() => void) | undefined;
  readonly #onSend: (frame: Frame) => void;

  constructor(onSend: (frame: Frame) => void) {
    this.#onSend = onSend;
    setTimeout(() => {
      this.readyState = 1;
      this.onopen?.();
    }, 1);
  }

  send(text: string): void {
    const frame = JSON.parse(text) as Frame;
    // Deliver the frame later, because the client does not expect a reply during `send`.
    setTimeout(() => this.#onSend(frame), 1);
  }

  deliver(frame: readonly unknown[]): void {
    this.onmessage?.({ data: JSON.stringify(frame) });
  }

  end(): void {
    this.readyState = 3;
    this.onclose?.({ code: 1006 });
  }

  close(): void {
    this.readyState = 3;
  }
}
