export const SINGLETON_PREFIX = "singleton:";
const SCHEDULE_PREFIX = "rollcall.schedule:";
const ONE_OFF_PREFIX = "rollcall-cli-";

/**
 * True for the node of a command such as `rollcall names`.
 *
 * @param {string} name
 */
export function isOneOffNode(name) {
  return name.startsWith(ONE_OFF_PREFIX);
}

/**
 * Returns what the page calls a strict name. That of a schedule is Rollcall's own, which the user has never written.
 *
 * @param {string} name
 */
export function labelOfStrictName(name) {
  return name.startsWith(SCHEDULE_PREFIX) ? `${name.slice(SCHEDULE_PREFIX.length)} (schedule)` : name;
}

/**
 * True if a group is that of the singleton with this name. The group of a long name has its first characters and a hash.
 *
 * @param {string} group
 * @param {string} name
 */
export function isGroupOfSingleton(group, name) {
  if (!group.startsWith(SINGLETON_PREFIX)) return false;
  const rest = group.slice(SINGLETON_PREFIX.length);
  const start = /^(.+)…[\w-]{43}$/s.exec(rest)?.[1];
  return rest === name || (start !== undefined && name.startsWith(start));
}
