import { addAbortSignal, Readable } from "node:stream";
import type { GetObjectCommandOutput, ListObjectsV2CommandOutput } from "@aws-sdk/client-s3";
import type { StoreRequest } from "../../features/objects/store.ts";
import { extendWhileReceiving } from "../../features/objects/stores/request.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { hasMethod } from "../../kernel/validation/unknown-fields.ts";

// The client belongs to the program, and a proxy may answer in the server's place. The SDK reads any reply with status 200 as a
// success, so a login page would pass for a written file or an empty list.

/** A download's deadline is extended as long as at least this many bytes arrive in each period. */
const PROGRESS_BYTES = 65_536;

export interface Page {
  readonly names: readonly string[];
  /** The continuation token. Undefined on the last page. */
  readonly next: string | undefined;
}

export function readEtag(etag: unknown): string {
  if (typeof etag === "string" && etag !== "") return etag;
  throw new Error("the reply has no ETag. Check that the client's endpoint is an S3 server");
}

export async function readBody(
  { Body, ContentLength }: GetObjectCommandOutput,
  request: StoreRequest,
): Promise<Uint8Array> {
  let body: unknown;
  if (Body instanceof Readable) body = await readStream(Body, request);
  else if (hasMethod(Body, "transformToByteArray")) body = await Body.transformToByteArray();
  if (!(body instanceof Uint8Array)) throw new Error("the reply has no body that can be read as bytes");
  if (ContentLength !== undefined && body.length !== ContentLength)
    throw new Error(`the reply has ${body.length} bytes instead of ${ContentLength}`);
  return body;
}

async function readStream(stream: Readable, request: StoreRequest): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  extendWhileReceiving(request, () => Math.floor(bytes / PROGRESS_BYTES));
  for await (const chunk of addAbortSignal(request.signal, stream) as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    bytes += chunk.length;
  }
  return Buffer.concat(chunks);
}

/** @param previous the token that this page was requested with */
export function readPage(reply: ListObjectsV2CommandOutput, previous: string | undefined): Page {
  const { Contents, IsTruncated, KeyCount, Name, NextContinuationToken } = reply;
  if ([Contents, IsTruncated, KeyCount, Name].every((field) => field === undefined))
    throw new Error("the reply is not a list of files. Check that the client's endpoint is an S3 server");
  const next = IsTruncated === false || NextContinuationToken === "" ? undefined : NextContinuationToken;
  if ((IsTruncated === true && next === undefined) || (next !== undefined && next === previous))
    throw new Error("the list of files is incomplete, and has no new continuation token");
  const names = (Contents ?? []).map(({ Key }) => {
    if (typeof Key === "string") return Key;
    throw new Error(`the list of files has the name ${quote(Key)}`);
  });
  return { names, next };
}
