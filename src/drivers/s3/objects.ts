import type { S3Client } from "@aws-sdk/client-s3";
import { z } from "zod";
import { checkBusOptions } from "../../clients/options.ts";
import type { ObjectStore } from "../../features/objects/store.ts";
import { withLocation } from "../../features/objects/stores/location.ts";
import { DEFAULT_LOCATION } from "../../features/objects/stores/owner.ts";
import { SystemRandom } from "../../kernel/system-random.ts";
import { hasMethod } from "../../kernel/validation/unknown-fields.ts";
import { BucketFiles } from "./bucket.ts";
import { S3ObjectStore } from "./store.ts";

/** The options of `s3Objects`. */
export interface S3ObjectsOptions {
  /** A client of `@aws-sdk/client-s3`. You create and destroy it. It needs no timeouts. */
  readonly client: S3Client;
  /** The name of an existing bucket. */
  readonly bucket: string;
  /**
   * The prefix of all keys in the bucket. Clusters that share a bucket each need their own prefix. Default `rollcall/`. Some
   * servers normalize `/shop/` or `shop//` to `shop/`, so clusters with these prefixes would share their objects.
   */
  readonly prefix?: string | undefined;
}

const EXPECTED = {
  client: "an S3Client of @aws-sdk/client-s3",
  bucket: "the name of a bucket",
  prefix: "a string of at most 256 characters",
};

const schema: z.ZodType<S3ObjectsOptions> = z.strictObject({
  client: z.custom<S3Client>((client) => hasMethod(client, "send")),
  bucket: z.string().min(1),
  prefix: z.string().max(256).optional(),
});

/**
 * Keeps the states of objects in a bucket of Amazon S3, or of an S3-compatible server with conditional writes. A save takes as
 * long as a request to the bucket, so this is for objects that change rarely. See `docs/object-stores.md`.
 *
 * Starting an object takes one `GET` and one `PUT`. A save takes one `PUT`, or two and a `DELETE` if it changes the alarm. MinIO
 * from before September 2025 needs an extra `GET` per save. With `onAlarm`, each host searches for alarms every 30 s.
 * Listing states takes one request per key.
 *
 * A deleted object leaves a file of about 200 bytes, so that a late save cannot bring it back. You may delete it a day later.
 * In a split, continuous saves by an object's old owner can delay its start on the new one, because both write the same file.
 *
 * @throws InvalidArgumentError naming the invalid option
 */
export function s3Objects(options: S3ObjectsOptions): ObjectStore {
  const { bucket, client, prefix = "rollcall/" } = checkBusOptions("s3Objects", schema, options, EXPECTED);
  const random = new SystemRandom();
  const store = new S3ObjectStore(new BucketFiles(client, bucket, prefix, random), random);
  if (options.prefix === undefined) Reflect.set(store, DEFAULT_LOCATION, `prefix: "${prefix}"`);
  return withLocation(store, () => ["s3", bucket, prefix]);
}
