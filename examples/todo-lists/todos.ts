import { checked, defineObject, type Self } from "rollcall";
import { z } from "zod";

/** One list, as it is stored, and as pages get it. */
export interface TodoList {
  title: string;
  members: string[];
  todos: { id: string; text: string; done: boolean }[];
}

/** The caller. The server passes it to each call, so a page cannot fake it. */
interface User {
  id: string;
}

export const Name = z.string().trim().min(1).max(40);
export const Id = z.string().min(1).max(40);
const Text = z.string().max(200);

/** A person. Only knows which lists are theirs. */
export const Person = defineObject("person", {
  state: () => ({ lists: [] as string[] }),
  calls: {
    take(self, list: string) {
      if (!self.state.lists.includes(list)) self.state.lists.push(list);
    },
    drop({ state }, list: string) {
      state.lists = state.lists.filter((each) => each !== list);
    },
  },
  reads: { lists: ({ lists }) => lists },
});

/** A list. What browsers send comes here as it is, so each call that they may make checks its input. */
export const List = defineObject("list", {
  state: (): TodoList => ({ title: "", members: [], todos: [] }),
  calls: {
    create: checked(z.object({ title: Name }), async (self, { title }, user: User) => {
      const [creator = user.id] = self.state.members;
      if (creator !== user.id) throw refusal("This list exists already.");
      self.state.title = title;
      await admit(self, user.id);
    }),
    share: checked(z.object({ friend: Name }), async (self, { friend }, user: User) => {
      checkMember(self.state, user.id);
      await admit(self, friend);
    }),
    /** Only the server calls this, because it also ends the friend's chat. */
    async unshare(self, friend: string, user: User) {
      checkMember(self.state, user.id);
      await self.object(Person, friend).drop(String(self.key));
      self.state.members = self.state.members.filter((each) => each !== friend);
    },
    add: checked(z.object({ todo: Id, text: Text.min(1) }), ({ state }, { todo, text }, user: User) => {
      checkMember(state, user.id);
      state.todos.push({ id: todo, text, done: false });
    }),
    /** Sets a todo's text, or removes the todo if no text is left. Brings it back if another member removed it meanwhile. */
    write: checked(z.object({ todo: Id, text: Text }), ({ state }, { todo, text }, user: User) => {
      checkMember(state, user.id);
      const known = state.todos.find(({ id }) => id === todo);
      if (text === "") state.todos = state.todos.filter((each) => each !== known);
      else if (known === undefined) state.todos.push({ id: todo, text, done: false });
      else known.text = text;
    }),
    tick: checked(z.object({ todo: Id, done: z.boolean() }), ({ state }, { todo, done }, user: User) => {
      checkMember(state, user.id);
      for (const each of state.todos) if (each.id === todo) each.done = done;
    }),
  },
  reads: {
    members: ({ members }) => members,
    /** Runs again after each change, so only current members see the list. Anyone can see an empty one, in order to create it. */
    all(state, user: string) {
      if (state.members.length > 0) checkMember(state, user);
      return state;
    },
  },
});

/** Both steps can be repeated: if a node is killed in between, the page sends the call again. */
async function admit(self: Self<TodoList>, person: string): Promise<void> {
  if (!self.state.members.includes(person)) self.state.members.push(person);
  // The person's page opens the list as soon as it learns of it, and must not be refused.
  await self.save();
  await self.object(Person, person).take(String(self.key));
}

function checkMember({ members }: TodoList, user: string): void {
  if (!members.includes(user)) throw refusal(`${user} does not have this list.`);
}

/** Pages get the message of an error only if it has this `code`. */
export function refusal(message: string): Error {
  return Object.assign(new Error(message), { code: "REFUSED" });
}
