/**
 * Decodes UTF-8, without its byte order mark.
 *
 * @throws TypeError for another encoding
 */
export function decodeUtf8(bytes: Uint8Array): string {
  const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  // ASCII in UTF-16 is valid UTF-8 too.
  if (text.includes("\0")) throw new TypeError("The text has NUL characters, like UTF-16. It must be UTF-8");
  return text;
}
