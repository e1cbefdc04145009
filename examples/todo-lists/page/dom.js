export function onSubmit(form, run) {
  form.onsubmit = (event) => {
    event.preventDefault();
    showNotice("");
    run(Object.fromEntries(new FormData(form, event.submitter)));
    form.reset();
  };
}

export function copyOf(template) {
  return document.querySelector(template).content.firstElementChild.cloneNode(true);
}

export function showNotice(text) {
  document.querySelector("#notice").textContent = text;
}
