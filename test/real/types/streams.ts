import type { Readable } from "node:stream";
import type { ReadableStream as NodeWebStream } from "node:stream/web";
import { expectTypeOf } from "vitest";
import {
  type ClusterNode,
  defineName,
  defineObject,
  defineService,
  type Pid,
  type StreamPid,
} from "../../../src/index.ts";

// The file is only compiled, never run.

type Row = { id: number };
declare const node: ClusterNode;
declare const rows: Row[];
declare const file: Readable;
declare const web: ReadableStream<Row>;
declare const nodeWeb: NodeWebStream<Row>;
declare const bytes: ReadableStream<Uint8Array>;
declare const pid: Pid;
declare function generate(): Generator<Row, string>;
declare function query(signal?: AbortSignal): AsyncGenerator<Row, string>;
declare function itemOf<T>(reader: AsyncIterable<T>): T;
const { read, spawn } = node.streams;

expectTypeOf(itemOf(read(spawn(rows)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(rows).pid))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn([1, "a"])))).toEqualTypeOf<number | string>();
expectTypeOf(itemOf(read(spawn([1, undefined]).pid))).toEqualTypeOf<number | undefined>();
expectTypeOf(itemOf(read(spawn(rows.map(async (row) => row))))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(generate)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(generate())))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(query())))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(({ signal }) => query(signal))))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(async ({ signal }) => query(signal))))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(async () => rows)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(web)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(async () => web)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(nodeWeb)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(spawn(bytes)))).toEqualTypeOf<Uint8Array>();
expectTypeOf(itemOf(read(spawn(file)))).toBeAny();
expectTypeOf(itemOf(read(spawn<Uint8Array>(file)))).toEqualTypeOf<Uint8Array>();
const inline = spawn(async function* ({ signal }) {
  yield* query(signal);
});
expectTypeOf(itemOf(read(inline))).toEqualTypeOf<Row>();

expectTypeOf(itemOf(read(pid))).toBeUnknown();
expectTypeOf(itemOf(read({ name: "rows" }))).toBeUnknown();
expectTypeOf(itemOf(read<Row>({ name: "rows" }))).toEqualTypeOf<Row>();

const calls = { rows: () => spawn(rows).pid, nested: async () => ({ rows: spawn(rows).pid }) };
const service = node.service(defineService("rows", { calls }));
const object = node.object(defineObject("rows", { state: () => ({}), calls }), "key");
const named = node.names.of(defineName<{ message: null; answer: StreamPid<Row> }>("rows"));
const typed = node.spawn((_message: null) => spawn(rows).pid);

expectTypeOf(itemOf(read(await service.rows()))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read((await service.nested()).rows))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(await object.rows()))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read((await object.nested()).rows))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(await named.call(null)))).toEqualTypeOf<Row>();
expectTypeOf(itemOf(read(await node.call(typed, null)))).toEqualTypeOf<Row>();
