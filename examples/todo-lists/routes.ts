import { randomUUID } from "node:crypto";
import type { ClusterNode } from "rollcall";
import { type ChannelsOptions, createChannels, type User } from "rollcall/channels";
import { z } from "zod";
import { Id, List, Name, Person, refusal } from "./todos.ts";

const Said = z.object({ text: z.string().trim().min(1).max(200) });
const Member = z.object({ friend: Name });

/** What pages may see and do. */
export function createApp(node: ClusterNode, options: ChannelsOptions<User>) {
  async function membersOf(key: string): Promise<string[]> {
    if (!Id.safeParse(key).success) throw refusal("There is no such list.");
    // With an id, Rollcall asks again if the list's node is killed.
    return node.object(List, key, { id: randomUUID() }).members();
  }

  const app = createChannels(node, options)
    .live("person:*", Person, { join: ({ key, user }) => key === user.id, read: "lists" })
    .live("list:*", List, {
      presence: z.object({ device: z.enum(["phone", "computer"]) }),
      // The read and the calls check membership.
      join({ key, params, track }) {
        track({ device: params["device"] === "phone" ? "phone" : "computer" });
        return Id.safeParse(key).success;
      },
      read: "all",
      args: ({ user }) => [user.id],
      calls: ["create", "share", "add", "write", "tick"],
    })
    .channel("notices", { join: () => true, emits: { notice: Said } })
    .channel("chat:*", {
      history: true,
      recent: 20,
      async join({ key, user }) {
        if ((await membersOf(key)).includes(user.id)) return true;
        throw refusal("You are not a member of this list.");
      },
      accepts: { say: Said, nudge: Member, unshare: Member },
      emits: { said: Said.extend({ from: Name }) },
      on: {
        say: ({ text }, { user, broadcastFrom }) => broadcastFrom("said", { from: user.id, text }),
        async nudge({ friend }, { key, user }) {
          const { title, members } = await node.object(List, key).all(user.id);
          if (!members.includes(friend)) throw refusal(`${friend} does not have this list.`);
          await app
            .to("notices")
            .send(friend, "notice", { text: `${user.id} asks you to look at ${title}.` });
        },
        async unshare({ friend }, { key, user }) {
          const [creator] = await membersOf(key);
          if (friend === creator) throw refusal(`${friend} created this list, and keeps it.`);
          // In this order, so that `join` refuses a page that tries to return. The list's own topic ends by its read.
          await node.object(List, key).unshare(friend, user);
          app.to(`chat:${key}`).remove(friend, `${user.id} removed you from this list.`);
        },
      },
    });
  return app;
}
