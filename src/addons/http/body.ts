import type { IncomingMessage } from "node:http";
import { promisify } from "node:util";
import { brotliDecompress, gunzip, inflate, inflateRaw, type ZlibOptions } from "node:zlib";
import { decodeText } from "../../kernel/text/decode-text.ts";
import { JsonLossError, readJson } from "../../kernel/text/json.ts";
import { readBytes } from "../web/body.ts";
import { ServiceError } from "../web/problem.ts";

const CHARSET = /;\s*charset\s*=\s*"?([^\s";]+)/i;
const ZLIB_METHOD = 8;
const inflateZlib = promisify<Buffer, ZlibOptions, Buffer>(inflate);
const inflateHeaderless = promisify<Buffer, ZlibOptions, Buffer>(inflateRaw);
/** Decompression functions by `content-encoding`. */
const DECOMPRESSORS = {
  gzip: promisify(gunzip),
  "x-gzip": promisify(gunzip),
  // .NET's `DeflateStream` and others omit the zlib header. No raw deflate stream starts with that header's first byte.
  deflate: (bytes: Buffer, options: ZlibOptions) =>
    ((bytes[0] ?? 0) & 0x0f) === ZLIB_METHOD
      ? inflateZlib(bytes, options)
      : inflateHeaderless(bytes, options),
  br: promisify(brotliDecompress),
} as const;
const CODINGS = ["gzip", "deflate", "br"];

/**
 * Reads a request's JSON body, decompressing and decoding it as its headers specify. Returns "" if there is no body. The result
 * is checked, so `JSON.parse` reads it without losing data.
 *
 * @throws ServiceError if the body exceeds `maxBytes` (compressed or not), is incomplete, or cannot be decoded without loss
 */
export async function readBody(incoming: IncomingMessage, maxBytes: number): Promise<string> {
  const { headers } = incoming;
  const body = await readBytes(incoming, { maxBytes });
  if (body.kind === "tooLarge") throw tooLarge(maxBytes);
  if (body.kind !== "complete") throw new ServiceError("BAD_REQUEST", "The body is incomplete.");
  const sent = body.bytes;
  if (sent.length === 0) return "";
  const text = toText(await decompress(sent, headers["content-encoding"], maxBytes), headers["content-type"]);
  try {
    readJson(text);
    return text;
  } catch (error) {
    if (error instanceof JsonLossError) throw new ServiceError("BAD_REQUEST", error.message);
    throw new ServiceError("BAD_JSON", `The body is not valid JSON: ${(error as Error).message}`);
  }
}

async function decompress(bytes: Buffer, coding: string | undefined, maxBytes: number): Promise<Buffer> {
  const name = coding?.trim().toLowerCase() || "identity";
  if (name === "identity") return bytes;
  if (!Object.hasOwn(DECOMPRESSORS, name))
    throw new ServiceError(
      "UNSUPPORTED_MEDIA_TYPE",
      `content-encoding is ${JSON.stringify(coding)}. It must be one of ${CODINGS.join(", ")}.`,
      { codings: CODINGS },
    );
  try {
    return await DECOMPRESSORS[name as keyof typeof DECOMPRESSORS](bytes, { maxOutputLength: maxBytes });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") throw tooLarge(maxBytes);
    throw new ServiceError(
      "BAD_REQUEST",
      `The body is not valid ${name}, although content-encoding says so.`,
    );
  }
}

function toText(bytes: Buffer, contentType = ""): string {
  const charset = CHARSET.exec(contentType)?.[1];
  try {
    return decodeText(bytes, charset);
  } catch (error) {
    if (error instanceof RangeError)
      throw new ServiceError(
        "UNSUPPORTED_MEDIA_TYPE",
        `The charset ${JSON.stringify(charset)} is not supported. Send UTF-8.`,
      );
    const why =
      charset === undefined
        ? "The body is not valid UTF-8. Send UTF-8, or name the encoding, as in content-type: application/json; charset=iso-8859-1"
        : `The body is not valid ${charset}, although its charset says so.`;
    throw new ServiceError("BAD_REQUEST", why);
  }
}

function tooLarge(maxBytes: number): ServiceError {
  return new ServiceError("BODY_TOO_LARGE", `The body is too large. It may have up to ${maxBytes} bytes.`, {
    limit: "bodyBytes",
  });
}
