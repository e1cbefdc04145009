import fc from "fast-check";
import { expect, test } from "vitest";
import { SubscriberIndex } from "../../../src/bus/subscriber-index.ts";

const token = fc.constantFrom("a", "b", "*", ">", "a*");
const pattern = fc.array(token, { minLength: 1, maxLength: 3 }).map((tokens) => tokens.join("."));
const subject = fc
  .array(fc.constantFrom("a", "b", "a*", "*"), { minLength: 1, maxLength: 4 })
  .map((tokens) => tokens.join("."));

/** A simple, slow reference implementation of NATS subject matching. */
function isMatch(pattern: string, subject: string): boolean {
  const [want, have] = [pattern.split("."), subject.split(".")];
  const isOpen = want.at(-1) === ">";
  if (isOpen) want.pop();
  if (isOpen ? have.length <= want.length : have.length !== want.length) return false;
  return want.every((token, index) => token === "*" || token === have[index]);
}

test("the broker's subscription index finds every subscriber, and keeps its cache bounded", () => {
  const interest = new SubscriberIndex<number>();
  const many = Array.from({ length: 600_000 }, (_, index) => index);
  for (const subscriber of many) interest.add("a.*", subscriber);
  // Compares by identity, because an assertion would visit every item of these long lists.
  const isRemembered = (subject: string, answer: readonly number[]): boolean =>
    interest.match(subject) === answer;
  const first = interest.match("a.1");
  expect(first.length).toBe(many.length);
  expect(isRemembered("a.1", first)).toBe(true);
  const small = interest.match("b");
  expect(interest.match("a.2").length).toBe(many.length);
  // The two lists for `a` together exceed the cache limit, so older entries were evicted.
  expect(isRemembered("b", small)).toBe(false);
  expect(isRemembered("a.1", first)).toBe(false);
  for (const subscriber of many) interest.add("a.3", -1 - subscriber);
  const kept = interest.match("b");
  const tooLong = interest.match("a.3");
  expect(tooLong.length).toBe(2 * many.length);
  expect(isRemembered("a.3", tooLong)).toBe(false);
  expect(isRemembered("b", kept)).toBe(true);
});

test("the broker's subscription index follows NATS wildcard rules through random additions and removals", () => {
  const step = fc.record({ remove: fc.option(fc.nat()), pattern, subscriber: fc.nat(3), subject });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      const interest = new SubscriberIndex<number>();
      const model = new Set<string>();
      for (const { remove, pattern, subscriber, subject } of steps) {
        const old = remove === null ? undefined : [...model][remove % Math.max(1, model.size)];
        if (old === undefined) {
          interest.add(pattern, subscriber);
          model.add(`${subscriber} ${pattern}`);
        } else {
          const [who = "", wanted = ""] = old.split(" ");
          interest.remove(wanted, Number(who));
          model.delete(old);
        }
        const expected = [...model].flatMap((entry) => {
          const [who = "", wanted = ""] = entry.split(" ");
          return isMatch(wanted, subject) ? [Number(who)] : [];
        });
        // The second lookup comes from the cache.
        expect([...interest.match(subject)].sort()).toEqual(expected.sort());
        expect([...interest.match(subject)].sort()).toEqual(expected.sort());
      }
    }),
    { numRuns: 500 },
  );
});
