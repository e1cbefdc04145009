import { call, client, listOf } from "./client.js";
import { copyOf, onSubmit, showNotice } from "./dom.js";

/** Shows a list with its chat. Returns a function that removes it. */
export function openList(key) {
  const section = copyOf("#list");
  const part = (selector) => section.querySelector(selector);
  section.id = key;
  section.hidden = true;
  document.querySelector("#lists").append(section);

  const list = listOf(key);
  const chat = client.channel(`chat:${key}`, {}, { recent: 20 });
  const showMessage = ({ from, text }) =>
    part(".chat").append(Object.assign(document.createElement("p"), { textContent: `${from}: ${text}` }));
  const stops = [
    list.subscribe(({ value }) => {
      part(".content").hidden = value === undefined;
      if (value !== undefined) showList(section, value);
    }),
    list.presence.subscribe(({ value = {} }) => {
      const viewers = Object.entries(value).flatMap(([id, { metas }]) =>
        metas.map((meta) => `${id} (${meta.device})`),
      );
      part(".viewers").textContent = `Here now: ${[...new Set(viewers)].sort().join(", ")}`;
    }),
    chat.subscribe(({ reason = "" }) => {
      part(".refusal").textContent = reason;
    }),
    // The recent messages follow each reset.
    chat.on("reset", () => part(".chat").replaceChildren()),
    chat.on("said", showMessage),
  ];

  // Each letter is sent as it is typed. Enter begins the next todo.
  let todo;
  part(".add").oninput = ({ target }) => {
    const name = todo === undefined ? "add" : "write";
    todo ??= crypto.randomUUID();
    call(key, name, { todo, text: target.value });
  };
  onSubmit(part(".add"), () => {
    todo = undefined;
  });
  onSubmit(part(".share"), ({ event, friend }) =>
    event === "share" ? call(key, event, { friend }) : chat.push(event, { friend }).catch(showError),
  );
  // The server's broadcast skips this page.
  onSubmit(part(".say"), ({ text }) =>
    chat.push("say", { text }).then(() => showMessage({ from: sessionStorage.user, text }), showError),
  );

  return () => {
    for (const stop of stops) stop();
    section.remove();
  };
}

function showList(section, { title, members, todos }) {
  section.hidden = false;
  section.querySelector("h2").textContent = title;
  section.querySelector(".members").textContent = members.join(", ");
  const rows = section.querySelector("ul");
  for (const row of [...rows.children]) if (!todos.some(({ id }) => id === row.id)) row.remove();
  for (const [index, { id, text, done }] of todos.entries()) {
    const row = document.getElementById(id) ?? addTodo(section.id, id);
    row.querySelector("span").textContent = text;
    row.querySelector("input").checked = done;
    if (rows.children[index] !== row) rows.insertBefore(row, rows.children[index] ?? null);
  }
}

function addTodo(list, todo) {
  const row = copyOf("#todo");
  row.id = todo;
  row.querySelector("input").onchange = ({ target }) => call(list, "tick", { todo, done: target.checked });
  row.querySelector("button").onclick = () => call(list, "write", { todo, text: "" });
  return row;
}

function showError({ message }) {
  showNotice(message);
}
