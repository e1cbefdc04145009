import { z } from "zod";
import type { Channels, User } from "../../../src/channels.ts";

const Any = z.looseObject({});

/**
 * Adds the test channels: `room:*`, with events that exercise the server, and `lobby`, which tracks presence with the
 * join parameter `as`.
 */
export function addRooms(app: Channels<User, never>, ended: string[] = []) {
  return app
    .channel("room:*", {
      accepts: { echo: Any, refuse: Any, shout: Any, pushBack: Any, crash: Any },
      emits: { shouted: Any, pushed: Any, said: Any, flood: Any },
      join({ key, params, signal }) {
        if (params["crash"] === true) throw new Error("join crashed on purpose");
        if (params["refused"] !== undefined) return false;
        signal.addEventListener("abort", () => ended.push(`room:${key}`));
        return true;
      },
      on: {
        echo: (input) => input,
        refuse() {
          throw Object.assign(new Error("no"), { code: "REFUSED" });
        },
        shout: (input, { broadcast }) => broadcast("shouted", input),
        pushBack: (input, { push }) => push("pushed", input),
        crash() {
          throw new Error("crashed on purpose");
        },
      },
    })
    .channel("lobby", {
      presence: true,
      accepts: { become: Any },
      emits: {},
      join({ params, track }) {
        track({ as: params["as"] });
        return true;
      },
      on: { become: (meta, { track }) => track(meta) },
    });
}

/** Takes the user's id from the connection's `user` parameter. */
export function connectByName({ params }: { readonly params: Record<string, string> }): User {
  return { id: params["user"] ?? "ann" };
}

/**
 * Adds the channel `slow`. Each `do` event adds a function to `running`, and gets its reply when the test calls that
 * function.
 */
export function addSlow(app: Channels<User, unknown>, running: (() => void)[]): void {
  app.channel("slow", {
    accepts: { do: Any },
    emits: {},
    join: () => true,
    on: { do: () => new Promise<void>((resolve) => running.push(resolve)) },
  });
}
