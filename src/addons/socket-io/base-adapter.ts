import * as installed from "socket.io-adapter";
import { NotSupportedError } from "../../kernel/errors/errors.ts";

// The package of Socket.IO 2 lacks this export, so a named import would fail with a syntax error.
if (typeof installed.Adapter !== "function")
  throw new NotSupportedError(
    "This version of Socket.IO is too old for Rollcall's adapter. Install socket.io 4.6 or a later 4.x.",
  );

export const { Adapter } = installed;
export type Adapter = installed.Adapter;
