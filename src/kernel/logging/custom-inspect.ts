import { type InspectOptions, inspect } from "node:util";

/** Makes `console.log` and `util.inspect` show instances of a class as `name` with a few fields, instead of the node's internals. */
export function printAs<T extends object>(
  type: { prototype: T },
  name: string,
  fields: (instance: T) => object,
): void {
  Object.defineProperty(type.prototype, inspect.custom, {
    configurable: true,
    writable: true,
    value(this: T, depth: number, options: InspectOptions): string {
      try {
        return depth < 0 ? `[${name}]` : `${name} ${inspect(fields(this), { ...options, depth })}`;
      } catch {
        // A proxy of the instance, or an object that inherits from it, has no private fields.
        return `[${name}]`;
      }
    },
  });
}
