import { Session } from "node:inspector";
import { BoundedQueue } from "../../src/kernel/collections/bounded-queue.ts";
import { HashTable } from "../../src/kernel/collections/hash-table.ts";

interface RemoteObject {
  readonly objectId?: string;
}

interface Reply {
  readonly result: RemoteObject;
  readonly privateProperties?: readonly { readonly name: string; readonly value?: RemoteObject }[];
}

/** Passes objects between this module and the inspector, which can only reach them from the global scope. */
const SLOT = "rollcallInspected";

/**
 * Lists the collections that an object holds and that are not empty, as `Class.field`. The inspector also reads private fields,
 * so a table that is added later is checked without a size getter of its own.
 *
 * @param skipped fields and classes that are neither listed nor searched
 */
export function retainedBy(root: object, skipped: readonly string[] = []): string[] {
  const session = new Session();
  session.connect();
  const found = new Set<string>();
  const seen = new Set<unknown>();
  const visit = (value: unknown, path: string): void => {
    if (typeof value !== "object" || value === null || seen.has(value) || skipped.includes(path)) return;
    seen.add(value);
    const items = itemsOf(value);
    if (items !== undefined) {
      if (items.length > 0) found.add(path);
      for (const item of items) visit(item, `${path}[]`);
    } else if (value.constructor === Object) {
      for (const [key, field] of Object.entries(value)) visit(field, `${path}.${key}`);
    } else if (!ArrayBuffer.isView(value) && !skipped.includes(value.constructor.name)) {
      for (const [key, field] of [...Object.entries(value), ...privateFieldsOf(session, value)])
        visit(field, `${value.constructor.name}.${key}`);
    }
  };
  try {
    visit(root, "");
  } finally {
    session.disconnect();
    Reflect.deleteProperty(globalThis, SLOT);
  }
  return [...found].sort();
}

function itemsOf(value: object): readonly unknown[] | undefined {
  if (Array.isArray(value)) return value;
  if (value instanceof BoundedQueue) return [...value];
  const isCollection = value instanceof Map || value instanceof Set || value instanceof HashTable;
  return isCollection ? [...value.values()] : undefined;
}

function privateFieldsOf(session: Session, object: object): [string, unknown][] {
  Reflect.set(globalThis, SLOT, object);
  const { objectId } = post(session, "Runtime.evaluate", { expression: SLOT }).result;
  const { privateProperties = [] } = post(session, "Runtime.getProperties", {
    objectId,
    ownProperties: true,
  });
  const fields = privateProperties.filter(({ value }) => value?.objectId !== undefined);
  post(session, "Runtime.callFunctionOn", {
    objectId,
    functionDeclaration: `(...values) => { ${SLOT} = values; }`,
    arguments: fields.map(({ value }) => ({ objectId: value?.objectId })),
  });
  const values: unknown[] = Reflect.get(globalThis, SLOT);
  return fields.map(({ name }, index) => [name, values[index]]);
}

/** An inspector session on the same thread replies before `post` returns. */
function post(session: Session, method: string, parameters: object): Reply {
  let reply: unknown;
  session.post(method, parameters, (error, result) => {
    reply = error ?? result;
  });
  if (reply instanceof Error) throw reply;
  return reply as Reply;
}
