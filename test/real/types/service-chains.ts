import { expectTypeOf } from "vitest";
import { type ClusterNode, defineError, defineService, type Sent, serviceNamed } from "../../../src/index.ts";

// This file is only compiled, never run.

declare const node: ClusterNode;
type Decimal = { toJSON(): string };
type Row = { price?: Decimal; at: Date; pair: [Decimal, number]; history: Decimal[] };
type SentRow = { price?: string; at: Date; pair: [string, number]; history: string[] };
declare const row: Row;

const tables = { reads: { get: () => row }, streams: { list: () => [row] } };
const Converted = defineService("rows", { useToJSON: true, ...tables });
expectTypeOf(node.service(Converted).get()).toEqualTypeOf<Promise<SentRow>>();
expectTypeOf(node.service(serviceNamed<typeof Converted>("rows")).list()).toEqualTypeOf<
  AsyncIterable<SentRow>
>();
expectTypeOf(node.service(defineService("rows", tables)).get()).toEqualTypeOf<Promise<Row>>();
expectTypeOf<Sent<Map<string, Decimal | null>>>().toEqualTypeOf<Map<string, string | null>>();
expectTypeOf<Sent<Buffer>>().toEqualTypeOf<Buffer>();
expectTypeOf<Sent<unknown>>().toBeUnknown();

void node.call({ service: "rows" }, { call: "get", meta: {} });
node.send({ service: "rows" }, { call: "get", meta: {} });

const OutOfStock = defineError<{ left: number }>("OUT_OF_STOCK");
const Gone = defineError("GONE");
const error: unknown = new Gone();
if (error instanceof OutOfStock) expectTypeOf(error.data.left).toBeNumber();
expectTypeOf(OutOfStock).constructorParameters.toEqualTypeOf<[{ left: number }]>();
