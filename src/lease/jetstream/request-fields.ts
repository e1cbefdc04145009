import type { LeaseRequest } from "../requests.ts";

/** Returns a request's fields other than its kind, in the order in which the log stores them. */
export function fieldsOf(request: LeaseRequest): readonly unknown[] {
  switch (request.kind) {
    case "status":
      return [];
    case "recover":
      return [request.guard, request.floor, request.first];
    case "read":
      return [request.names];
    case "open":
    case "renew":
    case "close":
      return [request.session, request.connection];
    case "acquire": {
      const items = request.items.map(({ claim, name, proposal, ticket, value }) => [
        name,
        claim,
        proposal,
        value,
        ticket ?? null,
      ]);
      return [request.session, request.connection, items];
    }
    case "confirm":
    case "attach": {
      const items = request.items.map(({ claim, name, token, value }) => [name, claim, token, value]);
      return [request.session, request.connection, items];
    }
    case "release": {
      const items = request.items.map(({ claim, leave, name }) => [name, claim, leave]);
      return [request.session, request.connection, items];
    }
  }
}
