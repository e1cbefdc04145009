import { expectTypeOf } from "vitest";
import { defineService } from "../../../src/index.ts";
import type { ExposeOptions, NatsHandle } from "../../../src/nats.ts";

const Shop = defineService("shop", {
  calls: { one: (_context, a: string, b?: string) => a + b, two: (_context, a: string, b: string) => a + b },
  reads: { none: () => 1 },
  streams: {
    async *items() {
      yield 1;
    },
  },
});
expectTypeOf<ExposeOptions<typeof Shop>["methods"][number]>().toEqualTypeOf<"one" | "none">();

interface Tax {
  rate(country: string): number;
}
expectTypeOf<NatsHandle<Tax>["rate"]>().toEqualTypeOf<(country: string) => Promise<number>>();
