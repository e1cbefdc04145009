import { isPid, makeNodeId, nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { ServiceError } from "../problem.ts";

/** The secret, then where the session lives: the name and the incarnation of its node, and the serial of the service's process there. */
const WITH_HOME = /^[\w-]+\.(.+)\.([0-9a-z]+)\.([0-9a-z]+)$/;

/** The id of a session: who knows it may use it, and any server of the cluster reads from it who has the session. */
export function sessionId(secret: string, home: Pid): string {
  // No character of it is ever written otherwise in an address.
  return `${secret}.${home.replace(/[@/]/g, ".")}`;
}

/** The service that opened it; undefined for what is no id, and for ids of earlier versions, which do not tell. */
export function homeOf(id: string): Pid | undefined {
  const [, name = "", incarnation = "", serial = ""] = WITH_HOME.exec(id) ?? [];
  const home = `${makeNodeId(name, incarnation)}/${serial}`;
  return isPid(home) ? home : undefined;
}

/** Another server has the session: the request is for that one. */
export class SessionElsewhere extends ServiceError {
  readonly home: Pid;

  constructor(home: Pid) {
    super("NO_SUCH_SESSION", `The session belongs to another server: ${nodeOfPid(home)}`);
    this.home = home;
  }
}
