import { createHash, timingSafeEqual } from "node:crypto";
import type { Random } from "../../kernel/random.ts";

/** Four 32-bit words give 128 bits, which cannot be guessed. */
const SECRET_U32_COUNT = 4;

export function secretId(random: Random, encoding: "base64url" | "hex" = "base64url"): string {
  const words = Uint32Array.from({ length: SECRET_U32_COUNT }, () => random.u32());
  return Buffer.from(words.buffer).toString(encoding);
}

/** Compares in constant time, so that timing does not reveal how much of a guess was right. */
export function isSameSecret(a: string, b: string): boolean {
  return timingSafeEqual(digest(a), digest(b));
}

function digest(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}
