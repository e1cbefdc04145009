import type { RollcallError } from "../kernel/errors/errors.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import type { Pid } from "../kernel/ids.ts";
import type { Contender, Registration, Verdict } from "../resolve/types.ts";

/** Why a registration ended: its process exited, the name was released, or another process took it over. */
export type UnregisterReason =
  | ExitReason
  | {
      readonly kind: "released";
      /** Set if an admin freed the name through the HTTP API or the live page. A holder's node of 0.10.0 does not report it. */
      readonly evicted?: true;
    }
  | { readonly kind: "takenOver"; readonly by: Pid };

/** An event for a watcher of names: first the current state, then every change in the order in which this node applied it. */
export type NameEvent<Meta = unknown> =
  | { readonly kind: "state" | "resync"; readonly registrations: readonly Registration<Meta>[] }
  | { readonly kind: "registered" | "updated"; readonly registration: Registration<Meta> }
  | {
      readonly kind: "unregistered";
      readonly registration: Registration<Meta>;
      readonly reason: UnregisterReason;
    }
  | {
      readonly kind: "clash";
      readonly name: string;
      readonly contenders: readonly Contender[];
      readonly verdict: Verdict;
    };

/**
 * A notification about a process, delivered to its `SpawnOptions.onNotice`.
 *
 * - `nameClash`: it lost `name` in a clash. `winner` is the process that keeps the name, if any.
 * - `nameTakenOver`: `reregister` or `transfer` gave `name` to the process `by`.
 * - `leaseLost`: it lost the strict name `name`.
 * - `draining`: its node has begun a drain, which may take `deadlineMs` milliseconds.
 */
export type Notice =
  | { readonly kind: "nameClash"; readonly name: string; readonly scope: string; readonly winner?: Pid }
  | { readonly kind: "nameTakenOver"; readonly name: string; readonly scope: string; readonly by: Pid }
  | { readonly kind: "leaseLost"; readonly name: string; readonly scope: string }
  | { readonly kind: "draining"; readonly deadlineMs: number };

/** The result of a name command. */
export type NameAnswer =
  | { readonly kind: "registration"; readonly registration: Registration }
  | { readonly kind: "flag"; readonly value: boolean }
  /** A concurrent write beat `updateName`. The caller recomputes the metadata from this registration. */
  | { readonly kind: "conflict"; readonly registration: Registration }
  | { readonly kind: "error"; readonly error: RollcallError };
