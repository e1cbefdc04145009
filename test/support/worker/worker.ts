/**
 * A worker process that runs one node and executes the test's commands, which arrive over IPC. It exits when the IPC
 * channel closes, so that it never outlives the test. After `finish`, it exits only once its event loop is empty.
 */
import { NodeCommands } from "./node-commands.ts";
import { type Command, type Report, serializeError, type WorkerEvent } from "./protocol.ts";
import { StrictCommands } from "./strict-commands.ts";

const report = (message: Report): void => {
  if (process.connected) process.send?.(message);
};
const emit = (event: WorkerEvent): void => report({ kind: "event", event: { atMs: Date.now(), ...event } });

const endWithTest = (): never => process.exit(0);
process.once("disconnect", endWithTest);

const node = new NodeCommands(emit);

process.on("message", (message) => {
  const command = message as Command;
  if (command.method === "finish") {
    process.off("disconnect", endWithTest);
    process.disconnect();
    return;
  }
  void answer(command);
});
report({ kind: "booted" });

async function answer({ id, scope, method, args }: Command): Promise<void> {
  try {
    report({ kind: "answer", id, value: await run(scope, method, args) });
  } catch (error) {
    report({ kind: "refusal", id, error: serializeError(error) });
  }
}

/** Runs a command on the node if the node has that method, and otherwise on the scope. */
function run(scope: string | undefined, method: string, args: readonly unknown[]): unknown {
  const isStrict = method in StrictCommands.prototype;
  const ofScope = (): object => (isStrict ? node.strictCommands : node.scopeCommands(scope));
  const target: object = scope === undefined && method in node ? node : ofScope();
  const found: unknown = Reflect.get(target, method);
  if (typeof found !== "function") throw new Error(`a worker has no command ${method}`);
  return Reflect.apply(found, target, args);
}
