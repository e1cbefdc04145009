import { connect } from "rollcall/channels/client";

// As in server-side rendering. The program must end by itself.
console.log(JSON.stringify(connect("/socket").live("list:home").get()));
