import { connect } from "rollcall/channels/client";
import ports from "./ports.js";

const user = new URLSearchParams(location.search).get("user")?.trim();
// The page's own node comes first. If it is gone, the client tries the next one.
const urls = [...new Set([Number(location.port), ...ports])].map(
  (port) => `//${location.hostname}:${port}/socket`,
);
const client = connect(urls, { token: () => user });
/** Resolves when all calls so far are answered. */
let queue = Promise.resolve();

if (user) {
  document.querySelector("#login").hidden = true;
  document.querySelector("main").hidden = false;
  client.live(`person:${user}`).subscribe(({ status, value = [] }) => {
    showStatus(status === "live" ? `${user}, you are connected.` : "Reconnecting …");
    for (const key of value) if (document.getElementById(key) === null) addList(key);
  });
}

function call(list, name, input) {
  queue = queue.then(() => send(list, name, input));
}

/** The client repeats a call across reconnects, but for 10 s at most. This page keeps trying, unless the list refuses. */
async function send(list, name, input) {
  try {
    await client.live(`list:${list}`).calls[name](input);
  } catch ({ code, message }) {
    if (code === "REFUSED" || code === "INVALID_ARGUMENT") return showStatus(message);
    await new Promise((resolve) => setTimeout(resolve, 300));
    // The failed call may have taken effect. All calls but `add` are safe to make twice.
    await send(list, name === "add" ? "write" : name, input);
  }
}

function showList(section, { title, members, todos }) {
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

function addList(key) {
  const section = copyOf("#list");
  section.id = key;
  section.hidden = true;
  document.querySelector("#lists").append(section);
  client.live(`list:${key}`).subscribe(({ value }) => {
    section.hidden = value === undefined;
    if (value !== undefined) showList(section, value);
  });
  // Each letter is sent as it is typed. Enter begins the next todo.
  let todo;
  const add = section.querySelector(".add");
  add.oninput = () => {
    const name = todo === undefined ? "add" : "write";
    todo ??= crypto.randomUUID();
    call(key, name, { todo, text: add.text.value });
  };
  onSubmit(add, () => {
    todo = undefined;
  });
  onSubmit(section.querySelector(".share"), ({ friend }) => call(key, "share", { friend }));
}

function addTodo(list, todo) {
  const row = copyOf("#todo");
  row.id = todo;
  row.querySelector("input").onchange = ({ target }) => call(list, "tick", { todo, done: target.checked });
  row.querySelector("button").onclick = () => call(list, "write", { todo, text: "" });
  return row;
}

onSubmit(document.querySelector("#create"), ({ title }) => call(crypto.randomUUID(), "create", { title }));

function onSubmit(form, run) {
  form.onsubmit = (event) => {
    event.preventDefault();
    run(Object.fromEntries(new FormData(form)));
    form.reset();
  };
}

function copyOf(template) {
  return document.querySelector(template).content.firstElementChild.cloneNode(true);
}

function showStatus(text) {
  document.querySelector("#status").textContent = text;
}
