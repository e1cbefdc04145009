/*
 * Names and metadata are untrusted: they may contain invisible characters, reverse the text direction, or imitate another name.
 * The page shows such characters as code points, and never interprets text as markup.
 */

/** Control, invisible, bidirectional and line-breaking characters, and every space except the ordinary one. */
const INVISIBLE =
  /[\p{Cc}\p{Cf}\p{Cs}\p{Co}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000\u2800]/gu;
/** Characters that are a legitimate part of an emoji if they follow a pictograph. */
const EMOJI_JOINER = /^[\ufe0f\u200d]$/;
const EMOJI_BEFORE = /(?:\p{Extended_Pictographic}|\p{Emoji_Modifier}|\ufe0f)$/u;

/**
 * Returns the text with invisible characters escaped as `\u{…}`.
 *
 * @param {string} text
 * @returns {string}
 */
export function escapeInvisible(text) {
  return text.replace(INVISIBLE, (character, /** @type {number} */ offset) => {
    if (EMOJI_JOINER.test(character) && EMOJI_BEFORE.test(text.slice(Math.max(0, offset - 2), offset)))
      return character;
    return `\\u{${character.codePointAt(0)?.toString(16)}}`;
  });
}

/**
 * Truncates the text in the middle. The end is kept, because similar names often differ there.
 *
 * @param {string} text
 * @param {number} maxLength
 * @returns {string}
 */
export function truncate(text, maxLength) {
  if (text.length <= maxLength) return text;
  const tail = Math.floor(maxLength / 3);
  return `${text.slice(0, maxLength - tail - 1).toWellFormed()}…${text.slice(-tail).toWellFormed()}`;
}

/**
 * Extracts the node name from a node id or pid: `web-1` from `web-1@0mwqi6o6xhqrpxhn5/3`.
 *
 * @param {string} id
 * @returns {string}
 */
export function nodeName(id) {
  const at = id.lastIndexOf("@");
  return at > 0 ? id.slice(0, at) : id;
}
