/** The windows-1252 characters for bytes 0x80 to 0x9f. The decoder in Node.js 20 does not map these bytes. */
const WINDOWS_1252 = "€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ";

/**
 * Decodes external text. The encoding is taken from the byte order mark, else from `declared`, else it is UTF-8. UTF-16 without a
 * mark is detected by its zero byte if the first character is ASCII, as in JSON.
 *
 * @param declared a label from the WHATWG Encoding Standard, such as `iso-8859-1`
 * @throws RangeError if the encoding is unknown; TypeError if the bytes are invalid in that encoding
 */
export function decodeText(bytes: Uint8Array, declared = "utf-8"): string {
  // WHATWG treats the label ASCII as windows-1252, but a sender that declares ASCII and sends other bytes is using UTF-8.
  const label = /ascii/i.test(declared) ? "utf-8" : declared;
  const decoder = new TextDecoder(detectEncoding(bytes) ?? label, { fatal: true });
  const text = decoder.decode(bytes);
  if (decoder.encoding !== "windows-1252") return text;
  return text.replace(/[\x80-\x9f]/g, (character) => WINDOWS_1252[character.charCodeAt(0) - 0x80] ?? "");
}

export function detectEncoding([first, second, third]: Uint8Array): string | undefined {
  if (first === 0xef && second === 0xbb && third === 0xbf) return "utf-8";
  if ((first === 0xff && second === 0xfe) || second === 0) return "utf-16le";
  if ((first === 0xfe && second === 0xff) || first === 0) return "utf-16be";
  return undefined;
}

/**
 * Decodes and normalizes a key or certificate file: removes the byte order mark, trims each line, and ends each line with `\n`.
 * Only the ASCII content matters, so a comment in an unknown encoding is not an error.
 */
export function decodeSettingsFile(content: string | Uint8Array): string {
  const text =
    typeof content === "string" ? content : new TextDecoder(detectEncoding(content)).decode(content);
  const lines = text.split(/\r*\n|\r/).map((line) => line.trim());
  return `${lines.join("\n").trim()}\n`;
}
