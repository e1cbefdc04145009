/* Recognizes what the page hides by default. The names are the only marks that the tables have. */

/** The groups of service instances, object hosts, singleton candidates, Socket.IO and channel servers, topics and presence. */
const INTERNAL_GROUP =
  /^(?:objects-missed$|(?:services|objects|singleton|socket\.io|rollcall\.(?:channels|unready)):|(?:pubsub|presence):[\w-]{1,64}:)/;
export const SINGLETON_PREFIX = "singleton:";
const ONE_OFF_PREFIX = "rollcall-cli-";

/** @param {string} group */
export function isInternalGroup(group) {
  return INTERNAL_GROUP.test(group);
}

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
