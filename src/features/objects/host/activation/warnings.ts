export const DAMAGED =
  "The schema refuses the stored state of an object. Only calls that repair or delete the state succeed.";
export const NO_ON_ALARM =
  "An object has a stored alarm, but its type has no onAlarm. The alarm is kept, but does not fire.";
export const ABANDONED =
  "An object had to stop while a callback was still running. Its unsaved changes are dropped.";
export const EVICTED_WITH_ENTRIES =
  "An idle object was stopped to free memory, and lost its names and groups. No other object could go. Add memory or hosts.";
export const SEND_BACKLOG =
  "An object is overloaded: its backlog of one-way messages is older than limits.callMs, so calls can time out behind it. Send fewer, or spread them over more objects.";
