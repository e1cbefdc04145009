import { setMaxListeners } from "node:events";
import { posix } from "node:path";
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  type S3Client,
} from "@aws-sdk/client-s3";
import type { StoreRequest } from "../../features/objects/store.ts";
import { CachedCheck } from "../../features/objects/stores/cached-check.ts";
import { STORE_TIMEOUT_MS } from "../../features/objects/stores/deadline.ts";
import { withDeadline } from "../../features/objects/stores/request.ts";
import { HIDDEN } from "../../kernel/errors/describe-value.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import type { Random } from "../../kernel/random.ts";
import { pause } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { valueAt } from "../../kernel/validation/unknown-fields.ts";
import { type Page, readBody, readEtag, readPage } from "./replies.ts";

/** Cloudflare R2 takes one write a second for each name, and answers others with 429. The SDK's own retries may all come sooner. */
const THROTTLED = { pauseMs: 1_000, tries: 5 } as const;

/** Matches prefixes that no server normalizes. */
const PLAIN_PREFIX = /^([\w-][\w.-]*\/)*[\w.-]*$/;

const EMPTY = new Uint8Array();
const WRONG_ETAG = `"${"0".repeat(32)}"`;

interface StoredFile {
  readonly etag: string;
  readonly body: Uint8Array;
}

/** The result of a conditional write. */
type WriteResult =
  | { readonly kind: "written"; readonly etag: string }
  /**
   * Another client has written the file. If `isCertain`, this write was never applied. Otherwise it was sent more than once, and
   * an earlier attempt may have succeeded without a reply.
   */
  | { readonly kind: "changed"; readonly isCertain: boolean };

interface ListOptions {
  /** Only names that sort after this one. */
  readonly after?: string | undefined;
  /** `next` of the previous page. */
  readonly token?: string | undefined;
  readonly size?: number | undefined;
}

/**
 * The files of one bucket whose names begin with a prefix. It must not be named `Bucket`: TypeScript 7.0.2 then miscompiles the
 * property of that name.
 */
export class BucketFiles {
  /** True if `replace` with an ETag is known to fail for a missing file. Older versions of MinIO write the file anyway. */
  refusesMissing = false;
  readonly #client: S3Client;
  readonly #bucket: string;
  /** The bucket in errors. One with `@` or `?` may be a URL with a login. */
  readonly #label: string;
  readonly #prefix: string;
  readonly #random: Random;
  readonly #conditionsCheck = new CachedCheck((request) => this.#checkConditions(request));
  readonly #prefixCheck = new CachedCheck((request) => this.#checkPrefix(request));
  /** The prefix as it appears in the server's listings. */
  #listedPrefix: string;

  constructor(client: S3Client, bucket: string, prefix: string, random: Random) {
    this.#client = client;
    this.#bucket = bucket;
    this.#label = /[@?]/.test(bucket) ? HIDDEN : bucket;
    this.#prefix = prefix;
    this.#listedPrefix = prefix;
    this.#random = random;
  }

  /** Describes a file's location for error messages. */
  describe(name: string): string {
    return `${this.#prefix}${name} in the S3 bucket ${this.#label}`;
  }

  /** @returns undefined if there is no such file */
  read(name: string, request: StoreRequest, range?: string): Promise<StoredFile | undefined> {
    return this.#send(request, async (options) => {
      try {
        const command = new GetObjectCommand({ ...this.#address(name), Range: range });
        const reply = await this.#client.send(command, options);
        const body = await readBody(reply, request);
        return { etag: readEtag(reply.ETag), body };
      } catch (error) {
        if (isMissing(error)) return undefined;
        // A range request on an empty file fails with 416.
        if (statusOf(error) === 416) return { etag: "", body: EMPTY };
        throw error;
      }
    });
  }

  /** @param former the ETag of the file to replace, or undefined if the file must not exist yet */
  async replace(
    name: string,
    body: Uint8Array,
    former: string | undefined,
    request: StoreRequest,
  ): Promise<WriteResult> {
    await this.#conditionsCheck.ensure(request);
    return this.#writeIf(name, body, former, request);
  }

  /** Writes an empty file. */
  async write(name: string, request: StoreRequest): Promise<void> {
    await this.#send(request, async (options) => {
      const command = new PutObjectCommand({ ...this.#address(name), Body: EMPTY });
      readEtag((await this.#client.send(command, options)).ETag);
    });
  }

  async remove(name: string, request: StoreRequest): Promise<void> {
    const command = new DeleteObjectCommand(this.#address(name));
    await this.#send(request, (options) => this.#client.send(command, options));
  }

  /** Removes a file that does no harm if it stays, with a deadline of its own. Never rejects. */
  discard(name: string): Promise<void> {
    return withDeadline(STORE_TIMEOUT_MS, (request) => this.remove(name, request)).catch(() => undefined);
  }

  /** One page of the names that begin with `folder`. */
  async list(folder: string, options: ListOptions, request: StoreRequest): Promise<Page> {
    if (!PLAIN_PREFIX.test(this.#prefix)) await this.#prefixCheck.ensure(request);
    const prefix = this.#listedPrefix;
    const after = options.after === undefined ? undefined : prefix + options.after;
    const { names, next } = await this.#listPage(prefix + folder, { ...options, after }, request);
    const stray = names.find((name) => !name.startsWith(prefix + folder));
    if (stray !== undefined)
      throw this.#explain(new Error(`the list of ${quote(prefix + folder)} has the name ${quote(stray)}`));
    return { names: names.map((name) => name.slice(prefix.length)), next };
  }

  #listPage(prefix: string, { after, size, token }: ListOptions, request: StoreRequest): Promise<Page> {
    const query = { Prefix: prefix, StartAfter: after, ContinuationToken: token, MaxKeys: size };
    return this.#send(request, async (options) => {
      const command = new ListObjectsV2Command({ Bucket: this.#bucket, ...query });
      return readPage(await this.#client.send(command, options), token);
    });
  }

  /** Verifies that the server honours conditional writes. Some ignore the conditions, which would let two owners save at once. */
  async #checkConditions(request: StoreRequest): Promise<void> {
    const isWritten = async (name: string, former: string | undefined): Promise<boolean> =>
      (await this.#writeIf(name, EMPTY, former, request)).kind === "written";
    // The first write may create the file.
    const ignoresNoneMatch =
      (await isWritten("conditions", undefined)) && (await isWritten("conditions", undefined));
    if (ignoresNoneMatch || (await isWritten("conditions", WRONG_ETAG)))
      throw new Error(
        `The S3 bucket ${this.#label} cannot keep objects, because its server ignores If-Match or If-None-Match. Use one with conditional writes. Also check that @aws-sdk/client-s3 is 3.750 or later.`,
      );
    const missing = this.#unusedName();
    this.refusesMissing = !(await isWritten(missing, WRONG_ETAG));
    if (!this.refusesMissing) await this.discard(missing);
  }

  /**
   * Finds out how the server lists the prefix. MinIO and SeaweedFS normalize names on write but not on list. Amazon S3 never
   * does.
   */
  async #checkPrefix(request: StoreRequest): Promise<void> {
    const name = this.#unusedName();
    await this.write(name, request);
    try {
      for (const prefix of new Set([normalized(this.#prefix), this.#prefix])) {
        const { names } = await this.#listPage(prefix + name, {}, request);
        if (!names.includes(prefix + name)) continue;
        this.#listedPrefix = prefix;
        return;
      }
    } finally {
      await this.discard(name);
    }
    throw new Error(
      `Alarms cannot be found in the S3 bucket ${this.#label}, because its server changes names with the prefix ${quote(this.#prefix)}. Set prefix to the form that the server uses.`,
    );
  }

  /** Returns a random file name that collides with no object type and no other node's check. */
  #unusedName(): string {
    return `~check-${this.#random.u32()}-${this.#random.u32()}`;
  }

  #writeIf(
    name: string,
    body: Uint8Array,
    former: string | undefined,
    request: StoreRequest,
  ): Promise<WriteResult> {
    const condition = former === undefined ? { IfNoneMatch: "*" } : { IfMatch: former };
    let tries = 0;
    return this.#send(request, async (options): Promise<WriteResult> => {
      tries += 1;
      try {
        const command = new PutObjectCommand({ ...this.#address(name), Body: body, ...condition });
        return { kind: "written", etag: readEtag((await this.#client.send(command, options)).ETag) };
      } catch (error) {
        // 409: another write is under way.
        if (statusOf(error) !== 412 && statusOf(error) !== 409 && !isMissing(error)) throw error;
        const attempts = Number(valueAt(error, ["$metadata", "attempts"]) ?? 1);
        return { kind: "changed", isCertain: tries === 1 && attempts <= 1 };
      }
    });
  }

  /** Every request goes through here. It ends at the deadline, and its errors name the bucket. */
  async #send<T>(
    { signal }: StoreRequest,
    send: (options: { readonly abortSignal: AbortSignal }) => Promise<T>,
  ): Promise<T> {
    // The search for alarms sends many requests at once, and the SDK adds a listener for each.
    setMaxListeners(Number.POSITIVE_INFINITY, signal);
    for (let tries = 1; ; tries += 1) {
      signal.throwIfAborted();
      try {
        return await send({ abortSignal: signal });
      } catch (error) {
        signal.throwIfAborted();
        if (statusOf(error) !== 429 || tries === THROTTLED.tries) throw this.#explain(error);
      }
      await pause(realClock, THROTTLED.pauseMs, signal);
    }
  }

  #address(name: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  #explain(error: unknown): Error {
    const code = error instanceof Error ? error.name : "";
    const message = messageOf(error)
      .replaceAll(this.#bucket, () => this.#label)
      .replace(/\.$/, "");
    const what = code === "" || code === "Error" || message === code ? message : `${code}: ${message}`;
    // The cause may repeat the bucket.
    const options = this.#label === this.#bucket ? { cause: error } : {};
    return new Error(`The S3 bucket ${this.#label} could not be used: ${what}.`, options);
  }
}

function statusOf(error: unknown): unknown {
  return valueAt(error, ["$metadata", "httpStatusCode"]);
}

/** True if the file does not exist. Status 404 alone is not enough: a missing bucket or a proxy gives that too. */
function isMissing(error: unknown): boolean {
  return error instanceof Error && error.name === "NoSuchKey";
}

/**
 * Normalizes a prefix like a path: no leading slash, empty segments, `.` or `..`. Its last segment is incomplete, as a name
 * follows.
 */
function normalized(prefix: string): string {
  return posix.normalize(`/${prefix.replaceAll("\\", "/")}x`).slice(1, -1);
}
