export const SINGLETON_PREFIX = "singleton:";
const ONE_OFF_PREFIX = "rollcall-cli-";

/**
 * True for the node of a command such as `rollcall names`.
 *
 * @param {string} name
 */
export function isOneOffNode(name) {
  return name.startsWith(ONE_OFF_PREFIX);
}
