import { parseSync, Visitor } from "vite";

/** A literal, a name, arithmetic on those, or a call with numbers. Other expressions are logic, which tests check. */
const PLAIN_VALUE = /^(?:"[^"]*"|(?:Math\.\w+\(|\(|\w+\((?=\d))?[\w\s.,*/+\-[\])]+)$/;
const CONSTANT = /^[A-Z][A-Z\d_]+$/;
const SETTING = /DEFAULT|LIMIT|^(MAX|MIN)_|_(MS|BYTES)$/;

/**
 * Lists the defaults, limits and waits that two versions of a module both name, but with different values. Few tests notice such a
 * change, because they configure short timeouts and small limits.
 */
export function changedDefaults(released: string, current: string): readonly string[] {
  if (released === current) return [];
  const now = defaultsIn(current);
  return [...defaultsIn(released)].flatMap(([name, values]) => {
    const present = now.get(name) ?? [];
    const [removed, added] = [without(values, present), without(present, values)];
    return removed.length > 0 && added.length > 0 ? `${name} was ${removed}, and is now ${added}` : [];
  });
}

function without(values: readonly string[], others: readonly string[]): readonly string[] {
  const left = [...values];
  for (const other of others) if (left.includes(other)) left.splice(left.indexOf(other), 1);
  return left;
}

type Span = { readonly start: number; readonly end: number };

/** Finds `const NAME = 1`, `const NAME = { name: 1 }`, `name: schema.default(1)`, `options.name ?? 1` and `{ name = 1 }`. */
function defaultsIn(code: string): ReadonlyMap<string, readonly string[]> {
  const found = new Map<string, readonly string[]>();
  const text = ({ start, end }: Span): string => code.slice(start, end).replaceAll(/\s+/g, " ");
  const add = (name: string, value: string): void => {
    if (PLAIN_VALUE.test(value)) found.set(name, [...(found.get(name) ?? []), value]);
  };
  new Visitor({
    VariableDeclarator({ id, init }) {
      const name = text(id);
      if (init === null || !CONSTANT.test(name)) return;
      if (SETTING.test(name) || /^\d/.test(text(init))) add(name, text(init));
      if (init.type !== "ObjectExpression") return;
      for (const member of init.properties)
        if (member.type === "Property" && (SETTING.test(name) || /^\d/.test(text(member.value))))
          add(`${name}.${text(member.key)}`, text(member.value));
    },
    Property({ key, value }) {
      if (value.type === "CallExpression")
        add(text(key), /\.default\(([^()]+)\)/.exec(text(value))?.[1] ?? text(value));
    },
    LogicalExpression({ left, operator, right }) {
      if (operator === "??") add(text(left), text(right));
    },
    AssignmentPattern: ({ left, right }) => add(text(left), text(right)),
  }).visit(parseSync("module.js", code).program);
  return found;
}
