// The optional packages of `rollcall/channels`, as the bundle imports them. A missing `import` fails before any code can explain it,
// and `await import()` would keep programs from requiring the sub-path. Bundlers follow these calls too.
let failure;
try {
  exports.WebSocketServer = require("ws").WebSocketServer;
  exports.compare = require("fast-json-patch/commonjs/duplex.js").compare;
} catch (error) {
  failure = error;
}

// The importer calls this. If this file threw, Node.js 20 would end even a program that catches the error of its `import()`.
exports.checkPackages = () => {
  if (failure === undefined) return;
  if (failure.code !== "MODULE_NOT_FOUND") throw failure;
  const [reason] = failure.message.split("\n");
  const message = `rollcall/channels: A package is missing. Run npm install --include=optional. (${reason})`;
  throw Object.assign(new Error(message), { code: "ERR_MODULE_NOT_FOUND" });
};
