import { expect, test } from "vitest";
import { Delivery } from "../../../../src/runtime/processes/delivery.ts";
import { InboundBudget } from "../../../../src/runtime/processes/inbound-budget.ts";
import { EXPIRED, Mailbox } from "../../../../src/runtime/processes/mailbox.ts";

const callOf = (number: number) =>
  new Delivery({ content: number, bytes: 1 }, undefined, undefined, {} as never);
const numbersTo = (length: number) => Array.from({ length }, (_, number) => number);

test.each([0, 1, 2, 31, 32, 33])(
  "a mailbox keeps the order of bursts behind %i waiting messages",
  (waiting) => {
    const mailbox = new Mailbox(1_000, new InboundBudget("inboundBytes", 2 ** 30));
    const expected = numbersTo(waiting);
    let next = waiting;
    for (const number of expected) mailbox.push(callOf(number));
    for (const burst of numbersTo(100)) {
      for (const _ of numbersTo(burst)) {
        expected.push(next);
        mailbox.push(callOf(next++));
      }
      expect(Array.from(mailbox, ({ message }) => message)).toEqual(expected);
      expect(numbersTo(burst).map(() => mailbox.shift()?.message)).toEqual(expected.splice(0, burst));
      expect([mailbox.length, mailbox.first?.message]).toEqual([waiting, expected[0]]);
    }
  },
);

test("expired calls are removed from all of a long mailbox, and their memory is released", () => {
  const inbound = new InboundBudget("inboundBytes", 2 ** 30);
  const mailbox = new Mailbox(1_000, inbound);
  for (const number of numbersTo(200)) mailbox.push(callOf(number));
  mailbox.remove(({ message }) => (message as number) % 50 !== 40);
  const left = [...mailbox].filter((delivery) => delivery !== EXPIRED);
  expect(left.map(({ message }) => message)).toEqual([40, 90, 140, 190]);
  expect([mailbox.first, mailbox.calls]).toEqual([left[0], 4]);
  for (const delivery of left) mailbox.release(delivery);
  expect(inbound.used).toBe(0);
});
