import type { ChannelsOptions, ConnectRequest, Context, User, Visit } from "../../../src/channels.ts";
import {
  defineObject,
  defineService,
  type Handler,
  type HandlerContext,
  type ListenerContext,
  type Logger,
  type Process,
  type ProcessContext,
  type Role,
  type Self,
  type ServiceContext,
} from "../../../src/index.ts";

// Users' unit tests build these values to call their own handlers. If this file stops compiling, make the new member optional. Do
// not add it here. The file is only compiled, never run.

declare const self: Process;
const { signal } = new AbortController();
const nothing = async (): Promise<void> => {};
const unused = (): never => {
  throw new Error("unused");
};

// Written for 0.2.0.

const handlerContext: HandlerContext = { self, signal, isCall: true, isAwaited: () => true, missed: 0 };
const double: Handler<number, number> = (n) => n * 2;
double(21, handlerContext);

export const listenerContext: ListenerContext = { topic: "news", missed: 0 };
export const role: Role<number> = { handed: undefined, token: 1n, signal, isHeld: () => true };
export const logger: Logger = { debug() {}, info() {}, warn() {}, error() {} };
const visit: Visit<User> = { user: { id: "ann" }, key: "lobby", params: {}, signal };

const { definition } = defineObject("list", {
  state: () => ({ todos: [] as string[] }),
  calls: { add: ({ state }, title: string) => state.todos.push(title) },
  merge: (mine, theirs) => ({ todos: [...mine.todos, ...theirs.todos] }),
  onAlarm: (list) => list.end(),
});
const list: Self<{ todos: string[] }> = {
  state: definition.state("home"),
  key: "home",
  pid: self.pid,
  token: undefined,
  signal,
  nowMs: 0,
  alarmMs: undefined,
  alarm() {},
  after() {},
  save: nothing,
  object: unused,
  end() {},
};
definition.calls.add(list, "milk") satisfies number;
definition.merge?.(list.state, list.state).todos satisfies string[] | undefined;
definition.onAlarm?.(list);

// Written for 0.3.0.

export const processContext: ProcessContext = { ...handlerContext, callSignal: signal, remainingMs: () => 1 };

const serviceContext: ServiceContext = { signal, remainingMs: () => 1, service: unused };
const Pricing = defineService("pricing", {
  reads: { quote: (context, sku: string) => sku.length + context.remainingMs() },
});
Pricing.definition.reads?.quote(serviceContext, "apple") satisfies number | undefined;

// 0.2.0 had no `broadcastFrom` and no `address`. They cannot become optional, because programs for 0.3.0 use them unchecked.
const say = (context: Context<User, { said: { line: string } }>) =>
  context.broadcastFrom("said", { line: "hi" });
void say({ ...visit, push: nothing, broadcast: nothing, broadcastFrom: nothing, track() {} });

const request: ConnectRequest = { params: {}, headers: {}, address: "127.0.0.1" };
const options: ChannelsOptions<User> = { connect: ({ address }: ConnectRequest) => ({ id: address }) };
void options.connect({ ...request, signal });
