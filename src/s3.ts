/** @module rollcall/s3 */

export type { S3ObjectsOptions } from "./drivers/s3/objects.ts";
export { s3Objects } from "./drivers/s3/objects.ts";
export type { ObjectStore } from "./features/objects/store.ts";
