import { cp, mkdtemp, rm, symlink } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/network/free-port.ts";

type Library = typeof import("../../../src/index.ts");
type Http = typeof import("../../../src/http.ts");
type Testing = typeof import("../../../src/testing.ts");

const root = fileURLToPath(new URL("../../../", import.meta.url));
let directory: string;
let one: Library;
let other: Library & Http & Testing;

/** Two copies of the package occur in a monorepo, or when a bundled program loads a dependency that also uses Rollcall. */
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "rollcall-copy-"));
  for (const part of ["dist", "package.json"])
    await cp(join(root, part), join(directory, part), { recursive: true });
  await symlink(join(root, "node_modules"), join(directory, "node_modules"));
  // With `import()`, Vitest would transform the copy first.
  const require = createRequire(import.meta.url);
  const load = (folder: string, file: string): unknown => require(join(folder, "dist", file));
  one = load(root, "index.js") as Library;
  other = {
    ...(load(directory, "index.js") as Library),
    ...(load(directory, "http.js") as Http),
    ...(load(directory, "testing.js") as Testing),
  };
});
afterAll(() => rm(directory, { recursive: true, force: true }));

async function startNode(cluster: string) {
  const node = await one.startNode({
    cluster,
    name: "a",
    bus: other.embeddedBus({ port: await freePort() }),
    leases: other.memoryLeases(),
  });
  onTestFinished(() => node.stop());
  return node;
}

test("instanceof works for error classes across two copies of the package", () => {
  const isErrorClass = (name: string) => /^[A-Z]\w*Error$/.test(name);
  const classes = Object.entries(one).filter(
    ([name, value]) => isErrorClass(name) && name !== "RollcallError" && typeof value === "function",
  );
  expect(classes.length).toBeGreaterThan(15);
  for (const [name, value] of classes) {
    const error: unknown = Reflect.construct(value as ErrorConstructor, [["x"], [], []]);
    const holding = Object.entries(other).flatMap(([kind, type]) =>
      isErrorClass(kind) && error instanceof (type as unknown as ErrorConstructor) ? [kind] : [],
    );
    expect(holding.sort()).toEqual([name, "RollcallError"].sort());
  }
  class Mine extends other.NameTakenError {}
  expect(new one.NameTakenError("x", "a" as never)).not.toBeInstanceOf(Mine);
  expect(Object.assign(new Error("from elsewhere"), { code: "TIMEOUT" })).not.toBeInstanceOf(
    one.TimeoutError,
  );
});

test("the HTTP service works with a node from another copy of the package", async () => {
  const node = await startNode("two-copies-http");
  const service = await other.startService(node, { port: 0, tokens: false });
  onTestFinished(() => service.close());
  const ask = async (path: string, method = "GET") => {
    const answer = await fetch(`${service.url}/v1${path}`, { method });
    return { status: answer.status, body: (await answer.json()) as Readonly<Record<string, unknown>> };
  };
  expect(await ask("/names/nobody")).toMatchObject({ status: 404, body: { code: "NO_SUCH_NAME" } });
  const held = node.spawn();
  await node.names.register("held", held);
  const { body } = await ask("/sessions", "POST");
  expect(await ask(`/sessions/${body["session"]}/names/held`, "PUT")).toMatchObject({
    status: 409,
    body: { code: "NAME_TAKEN", holder: held.pid },
  });
});

test("pub-sub and presence work with a node from another copy of the package", async () => {
  const node = await startNode("two-copies-topics");
  const heard: unknown[] = [];
  const topics = other.createPubSub(node);
  topics.subscribe("t", (message) => heard.push(["other", message]));
  one.createPubSub(node).subscribe("t", (message) => heard.push(["one", message]));
  topics.broadcast("t", { a: new Date(1) });
  await expect.poll(() => heard).toHaveLength(2);
  expect(heard).toEqual(
    expect.arrayContaining([
      ["one", { a: new Date(1) }],
      ["other", { a: new Date(1) }],
    ]),
  );

  one.createPresence(topics).track(node.spawn(), "t", "ann");
  expect(Object.keys(other.createPresence(topics).list("t"))).toEqual(["ann"]);
});

test("a lease store from another copy of the package grants and refuses leases", async () => {
  const node = await startNode("two-copies-leases");
  await using lease = await node.strictNames.register("x", node.spawn());
  expect(lease.isHeld()).toBe(true);
  await expect(node.strictNames.register("x", node.spawn())).rejects.toBeInstanceOf(other.NameTakenError);
});

test("different definitions of a name in one OS process cause a warning", async () => {
  const warned: unknown[] = [];
  const warn = (details: object, message: string) => {
    if (message.includes("two different definitions")) warned.push(details);
  };
  const logger = { debug() {}, info() {}, warn, error() {} };
  const port = await freePort();
  const start = (library: Library, cluster = "reload") =>
    library.startNode({ cluster, bus: library.embeddedBus({ port }), logger });
  const nodes = await Promise.all([start(one), start(other), start(other, "unrelated")]);
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.stop()))));
  const [first, second, unrelated] = nodes;
  const load = (node: typeof first, isEdited: boolean) => {
    const { checked, defineObject, defineService } = node === first ? one : other;
    const get = isEdited ? () => "new" : () => "old";
    const options = { replace: true };
    node.host(
      defineObject("o", { state: () => 0, schema: z.number(), calls: { get: checked(z.string(), get) } }),
      options,
    );
    node.serve(defineService("s", { reads: { get } }), options);
    node.singleton("j", isEdited ? () => ({}) : () => undefined, options);
  };
  load(first, true);
  load(first, false);
  load(second, false);
  load(unrelated, true);
  expect(warned).toEqual([]);
  load(second, true);
  expect(warned.splice(0)).toMatchObject([{ object: "o" }, { service: "s" }, { singleton: "j" }]);
  await second.stop();
  load(first, false);
  expect(warned).toEqual([]);
});
