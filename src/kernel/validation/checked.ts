/** Marks the calls that `checked` returns. All copies of this package share the symbol. */
export const CHECKED = Symbol.for("rollcall.checked");
/** The function that such a call wraps. */
export const WRAPPED = Symbol.for("rollcall.wrapped");
/** The schema of such a call's input. */
export const SCHEMA = Symbol.for("rollcall.schema");
