import { call, client } from "./client.js";
import { onSubmit, showNotice } from "./dom.js";
import { openList } from "./list.js";

/** The functions that undo what the user's login has started, by topic. */
const stops = new Map();

client.connection.subscribe(({ status, reason }) => {
  document.querySelector("#status").textContent =
    status === "connected" ? `${sessionStorage.user}, you are connected.` : "Connecting …";
  if (status !== "refused") return;
  logOut();
  showNotice(reason);
});
onSubmit(document.querySelector("#login"), ({ user }) => logIn(user.trim()));
onSubmit(document.querySelector("#logout"), logOut);
onSubmit(document.querySelector("#create"), ({ title }) => call(crypto.randomUUID(), "create", { title }));
if (sessionStorage.user) logIn(sessionStorage.user);

function logIn(user) {
  sessionStorage.user = user;
  // The handles forget the previous user's values, and the client asks for a new token.
  client.reconnect();
  showLogin(false);
  const [person, notices] = [client.live(`person:${user}`), client.channel("notices")];
  let known = [];
  const showLists = ({ value = known }) => {
    for (const key of value.filter((each) => !known.includes(each))) {
      // A list that is shared again replaces the note that the user was removed from it.
      stops.get(`list:${key}`)?.();
      stops.set(`list:${key}`, openList(key));
    }
    known = value;
  };
  const showText = ({ text }) => showNotice(text);
  stops.set("person", person.subscribe(showLists));
  stops.set("notices", notices.on("notice", showText));
}

function logOut() {
  for (const stop of stops.values()) stop();
  stops.clear();
  client.close();
  delete sessionStorage.user;
  showLogin(true);
}

function showLogin(isShown) {
  document.querySelector("#login").hidden = !isShown;
  document.querySelector("main").hidden = isShown;
}
