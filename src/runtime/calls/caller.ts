import type { Pid } from "../../kernel/ids.ts";
import type { CallChain } from "../../wire/call-chain.ts";
import type { OnStopContext } from "../callbacks/on-stop-context.ts";

/** The calling process, and the chain of calls that led to this call. */
export interface Caller {
  readonly from: Pid | undefined;
  readonly chain: CallChain | undefined;
  /** The context of the call's span. */
  readonly span: string | undefined;
  /** Set if the `onStop` of an object waits for the call. */
  readonly onStop: OnStopContext | undefined;
}
