export const SINGLETON_PREFIX = "singleton:";
const ONE_OFF_PREFIX = "rollcall-cli-";

/** @param {string} group */
export function singletonOfGroup(group) {
  return group.startsWith(SINGLETON_PREFIX) ? group.slice(SINGLETON_PREFIX.length) : undefined;
}

/**
 * True for the node of a command such as `rollcall names`.
 *
 * @param {string} name
 */
export function isOneOffNode(name) {
  return name.startsWith(ONE_OFF_PREFIX);
}
