import { connect } from "rollcall/channels/client";

// Uses the client as server-side rendering would. The program must exit by itself.
console.log(JSON.stringify(connect("/socket").live("list:home").get()));
