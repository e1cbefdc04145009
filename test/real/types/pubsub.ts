import { expectTypeOf } from "vitest";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  type MatchingTopics,
  type OutputOf,
  type PubSub,
  type PubSubByTopic,
  type StandardSchema,
  type TopicMessage,
  type WatchIterator,
  type WatchOptions,
} from "../../../src/index.ts";

// The file is only compiled, never run.

type Move = { kind: "move"; x: number };
type Chat = { kind: "chat"; text: string };
type Schemas = { moves: StandardSchema<Move, Move>; chat: StandardSchema<string, Chat> };
declare const node: ClusterNode;
declare const schemas: Schemas;
const untyped = createPubSub(node);
const typed = createPubSub(node, { messages: schemas.moves });
const byTopic = createPubSub(node, { messages: schemas });
declare const mixed: PubSub<Move | Chat>;

// Written for 0.5.0.

const moves: PubSub<Move> = createPubSub(node);
createPresence(moves);
untyped satisfies PubSub<string, Chat>;
untyped satisfies Readonly<PubSub<Move>>;
untyped satisfies Omit<PubSub<Move>, "name">;
untyped satisfies PubSubByTopic<Schemas>;
mixed satisfies PubSub<Move>;
typed satisfies PubSub;
typed satisfies PubSub<Move | Chat>;
typed satisfies PubSub<never, unknown>;
byTopic satisfies PubSub;
byTopic satisfies PubSub<Move>;
export const open = <T>(): PubSub<T> => createPubSub(node);
export const spread: PubSub<Move> = { ...untyped, broadcast() {} };
interface Moves extends PubSub<Move> {}
untyped satisfies Moves;
declare function typesOf<Input, Output>(pubsub: PubSub<Input, Output>): [Input, Output];
expectTypeOf(typesOf(createPubSub(node, { messages: schemas.chat }))).toEqualTypeOf<[string, Chat]>();
expectTypeOf(typesOf(null as unknown as Moves)).toEqualTypeOf<[Move, Move]>();
expectTypeOf(typed).not.toExtend<PubSub<Move, Chat>>();

// Written for 0.6.0.

expectTypeOf(moves.messages("a")).toEqualTypeOf<WatchIterator<Move>>();
expectTypeOf(moves.messages(JSON.parse('"a"'), {})).toEqualTypeOf<WatchIterator<Move>>();
expectTypeOf(untyped.messages("a")).toEqualTypeOf<WatchIterator<unknown>>();
expectTypeOf(byTopic.messages("chat")).toEqualTypeOf<WatchIterator<Chat>>();
expectTypeOf(byTopic.messages<"chat">("chat", {})).toEqualTypeOf<WatchIterator<Chat>>();
expectTypeOf(byTopic.messages("other")).toEqualTypeOf<WatchIterator<unknown>>();
expectTypeOf<ReturnType<Moves["messages"]>>().toEqualTypeOf<WatchIterator<Move>>();
expectTypeOf<Parameters<Moves["messages"]>>().toEqualTypeOf<[string, (WatchOptions | undefined)?]>();
expectTypeOf(moves.messages.bind(moves)("a")).toEqualTypeOf<WatchIterator<Move>>();
expectTypeOf(moves.messages.call(moves, "a")).toEqualTypeOf<WatchIterator<Move>>();
declare function first<T>(source: { messages(topic: string): AsyncIterable<T> }): T;
expectTypeOf(first(moves)).toEqualTypeOf<Move>();
declare function wrap<Args extends unknown[], Result>(
  f: (...args: Args) => Result,
): (...args: Args) => Result;
expectTypeOf(wrap(moves.messages)("a")).toEqualTypeOf<WatchIterator<Move>>();
expectTypeOf(wrap(byTopic.messages)("chat")).toEqualTypeOf<WatchIterator<Chat>>();
declare const either: PubSub<Move> | PubSub<Chat>;
expectTypeOf(either.messages("a")).toEqualTypeOf<WatchIterator<Move> | WatchIterator<Chat>>();
declare const eitherKind: PubSub<Move> | PubSubByTopic<Schemas>;
eitherKind.messages("moves");
expectTypeOf(moves.messages("a") satisfies AsyncIterable<Move | Chat>).toEqualTypeOf<WatchIterator<Move>>();

declare function iterate<T>(items: T[]): WatchIterator<T>;
export const mocks: PubSub<Move>[] = [
  { ...moves, messages: () => iterate([{ kind: "move", x: 1 }]) },
  { ...moves, messages: (topic) => moves.messages(topic.trim()) },
  { ...moves, messages: (topic, options) => moves.messages(topic.trim(), options) },
  { ...moves, messages: (...args) => moves.messages(...args) },
  {
    ...moves,
    messages(topic) {
      return moves.messages(this.name + topic);
    },
  },
];
expectTypeOf(() => iterate([1])).not.toExtend<Moves["messages"]>();
export const mockByTopic: PubSubByTopic<Schemas> = {
  ...byTopic,
  messages: (topic, options) => byTopic.messages(topic, options),
};
export const detached: Moves["messages"] = (topic) => moves.messages(topic.trim());
export declare class Fake<T> implements Pick<PubSub<T>, "messages"> {
  messages(topic: string, options?: WatchOptions): WatchIterator<T>;
}
export interface Narrowed extends PubSub<Move> {
  messages(topic: "a" | "b"): WatchIterator<Move>;
}
export const forwarded: PubSubByTopic<Schemas> = {
  ...byTopic,
  messages: (...args) => byTopic.messages(...args),
};
new Fake<Move>() satisfies Pick<Moves, "messages">;
moves satisfies Fake<Move>;
expectTypeOf(["a"].map((topic) => moves.messages(topic))).toEqualTypeOf<WatchIterator<Move>[]>();
export const read = <T>(pubsub: PubSub<never, T>): WatchIterator<T> => pubsub.messages("a");
export const inspecting: PubSub<Move> = {
  ...moves,
  messages: (topic) => filter(moves.messages(topic), ({ x }) => x > 0),
};
declare function filter<T>(source: WatchIterator<T>, keep: (item: T) => boolean): WatchIterator<T>;
expectTypeOf(byTopic.messages.bind(byTopic)("chat")).toEqualTypeOf<WatchIterator<Chat>>();
export const readChat = <S>(pubsub: PubSubByTopic<S>): WatchIterator<OutputOf<S, "chat">> =>
  pubsub.messages("chat");
export declare class FakeByTopic<S> implements Pick<PubSubByTopic<S>, "messages"> {
  messages<Topic extends string>(topic: Topic): WatchIterator<OutputOf<S, Topic>>;
}
expectTypeOf<ReturnType<typeof byTopic.messages<"chat">>>().toEqualTypeOf<WatchIterator<Chat>>();
expectTypeOf<Parameters<typeof byTopic.messages>>().toEqualTypeOf<Parameters<Moves["messages"]>>();

// Prefixes.

const all = { prefix: "" };
expectTypeOf(moves.matching(all)).toEqualTypeOf<MatchingTopics<Move>>();
expectTypeOf(typed.matching(all).messages()).toEqualTypeOf<WatchIterator<TopicMessage<Move>>>();
expectTypeOf(byTopic.matching(all)).toEqualTypeOf<MatchingTopics<unknown>>();
typed.matching(all).subscribe((move) => expectTypeOf(move).toEqualTypeOf<Move>());
either.matching(all).messages();
export const wrapper: PubSub<Move> = { ...moves, matching: (selector) => moves.matching(selector) };
