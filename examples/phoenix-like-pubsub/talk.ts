import type { Presence } from "rollcall";
import type { Channels } from "rollcall/channels";
import { z } from "zod";
import { Allowances } from "./allowances.ts";
import type { Allowance } from "./bucket.ts";
import { VisitorName } from "./visitor-name.ts";

/** The only talk. If visitors chose the topic, each could open any number of talks. */
export const TALK = "talk:main";

/** The emoji that the audience can send. */
export const EMOJI = ["👏", "❤️", "😂", "🤯", "🤔"] as const;

/** One connection. `shown` is what the others see of it, once it has joined. */
export interface Visitor {
  readonly id: string;
  shown?: { readonly name?: string; readonly rating?: number | null };
}

/** Rate limits per visitor and node. Each of these actions is sent to all other visitors. */
export const ALLOWANCES = {
  // Reloads, duplicated tabs, and the client's own retries, which back off.
  join: { burst: 10, refillMs: 1_000 },
  // The page reports its slider at most ten times a second.
  rate: { burst: 20, refillMs: 80 },
  rename: { burst: 5, refillMs: 1_000 },
  emoji: { burst: 12, refillMs: 150 },
} as const satisfies Record<string, Allowance>;

type Action = keyof typeof ALLOWANCES;

const Rating = z.number().min(0).max(10);
const Emoji = z.object({ emoji: z.enum(EMOJI) });

export interface TalkParts {
  readonly nodeName: string;
  /** The presences of the application's channels. */
  readonly presence: Presence;
  /** A monotonic clock, in milliseconds. */
  readonly nowMs: () => number;
}

/**
 * Adds the talk. Names and ratings are presence metadata, so all nodes know them and they disappear with their visitor. The server
 * stores nothing else.
 */
export function addTalk<A>(app: Channels<Visitor, A>, { nodeName, nowMs, presence }: TalkParts) {
  // Per visitor, not per join. Otherwise a rejoin would reset the limits.
  const allowances = new Allowances<Action>(ALLOWANCES);
  const checkRate = ({ id }: Visitor, action: Action): void => {
    // With this code, the client gets the message. The page recognizes it.
    if (!allowances.take(id, action, nowMs()))
      throw Object.assign(new Error("slow down"), { code: "REFUSED" });
  };
  const change = (visitor: Visitor, changed: Visitor["shown"]): object => {
    visitor.shown = { ...visitor.shown, ...changed };
    return { ...visitor.shown, node: nodeName, revision: nextRevision(presence, visitor) };
  };
  return app.channel(TALK, {
    presence: true,
    accepts: { rate: z.object({ rating: Rating }), rename: z.object({ name: VisitorName }), emoji: Emoji },
    emits: {
      welcome: z.object({ name: z.string(), problem: z.string().optional() }),
      emoji: Emoji.extend({ from: z.string() }),
    },
    join({ params, push, track, user }) {
      const rating = Rating.nullable().safeParse(params["rating"]);
      if (!rating.success || !allowances.take(user.id, "join", nowMs())) return false;
      // A refusal carries no reason. So a visitor with an invalid name is admitted, and told what is wrong with it.
      const { data: name = "Guest", error } = VisitorName.safeParse(params["name"]);
      track(change(user, { name, rating: rating.data }));
      void push("welcome", { name, problem: error?.issues[0]?.message });
      return true;
    },
    on: {
      rate({ rating }, { track, user }) {
        checkRate(user, "rate");
        track(change(user, { rating }));
      },
      rename({ name }, { track, user }) {
        checkRate(user, "rename");
        track(change(user, { name }));
        return name;
      },
      emoji({ emoji }, { broadcast, user }) {
        checkRate(user, "emoji");
        return broadcast("emoji", { emoji, from: user.id });
      },
    },
  });
}

/**
 * A visitor can be present twice: in two tabs, or while moving to another node. Clocks cannot tell which presence changed last, so
 * each change gets a number above all that its node knows of.
 */
function nextRevision(presence: Presence, { id }: Visitor): number {
  const known = presence.getByKey(TALK, id).map(({ revision }) => revision);
  return 1 + Math.max(0, ...known.filter((revision) => typeof revision === "number"));
}
