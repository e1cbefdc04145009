import type { BusConnection } from "../../bus/port.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import { Subjects } from "../../wire/subjects.ts";
import type { NodeCore } from "../core.ts";

export type Subscribers = "none" | "some" | "silent";

/**
 * Finds out whether another node is subscribed to the cluster's broadcasts, while a starting node checks its name. The bus replies
 * to probes in order. So if the later probe of the name gets "no responders" and this one does not, there is a subscriber.
 *
 * A client that subscribes to everything prevents both replies. The check of the name then takes `deadAfterMs`, and this check
 * uses part of that time to listen for heartbeats.
 */
export class SubscriberCheck {
  readonly #connection: BusConnection;
  readonly #pattern: string;
  readonly #listenTimer: Deadline;
  #foundNone = false;
  #isConclusive = false;

  constructor({ connection, deadlines, failureDetection, subjects }: NodeCore) {
    this.#connection = connection;
    this.#pattern = Subjects.withAnySender(subjects.all);
    this.#listenTimer = new Deadline(deadlines, () => connection.subscribe(this.#pattern));
    this.#listenTimer.set(failureDetection.deadAfterMs / 2);
    connection.probe(subjects.all);
  }

  /** Called when the probe of the broadcast subject got "no responders". */
  noSubscribers(): void {
    this.#foundNone = true;
  }

  /** Called when the probe of the name got "no responders", or a frame of another node arrived. */
  conclude(): void {
    this.#isConclusive = true;
  }

  /** Ends the check. `silent` means that a subscriber, if there is one, has not sent a frame during the whole check. */
  end(): Subscribers {
    this.#listenTimer.cancel();
    this.#connection.unsubscribe(this.#pattern);
    if (this.#foundNone) return "none";
    return this.#isConclusive ? "some" : "silent";
  }
}
