/** Separates the name of a lock from the number of one of its permits, except for permit 0. */
export const PERMIT_MARK = "#rollcall.permit:";

/** Returns the name that the program gave, also for the strict name of a permit. */
export function lockNameOf(name: string): string {
  const mark = name.indexOf(PERMIT_MARK);
  return mark < 0 ? name : name.slice(0, mark);
}

/** Returns which permit a strict name is. The plain lock is permit 0. */
export function permitOf(name: string): number {
  const mark = name.indexOf(PERMIT_MARK);
  return mark < 0 ? 0 : Number(name.slice(mark + PERMIT_MARK.length));
}
