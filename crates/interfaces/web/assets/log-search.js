// Goes on with a search of logs until it has found enough, or the reader pauses it. Without it, each step takes a click.

/** The search pauses each time it has listed this many more logs. */
const LOGS_PER_ROUND = 50;

const form = document.querySelector("form#continue");
if (form instanceof HTMLFormElement) drive(form);

/** @param {HTMLFormElement} form Asks for the next part of the search. */
function drive(form) {
  const list = /** @type {HTMLElement} */ (document.querySelector("#found"));
  const progress = /** @type {HTMLElement} */ (document.querySelector("#progress"));
  const button = /** @type {HTMLElement} */ (form.querySelector("button"));
  const label = button.textContent;
  /** @type {AbortController | undefined} */
  let running;

  /** @param {AbortSignal} signal */
  async function step(signal) {
    const fields = [...form.querySelectorAll("input")];
    const body = new URLSearchParams(fields.map(({ name, value }) => [name, value]));
    const answer = await fetch(form.action, { method: "POST", body, signal });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const fresh = page.querySelector("#progress");
    if (!fresh) throw new Error(page.querySelector("#refusal")?.textContent ?? page.title);
    progress.replaceChildren(...fresh.childNodes);
    list.append(...page.querySelectorAll("#found > li"));
    for (const field of fields) field.remove();
    form.prepend(...page.querySelectorAll("#continue input"));
    if (!page.querySelector("#continue")) form.remove();
  }

  /** @param {number} limit How many logs the list may get. */
  async function search(limit) {
    running = new AbortController();
    button.textContent = "Pause";
    try {
      while (form.isConnected && list.children.length < limit) await step(running.signal);
    } catch (error) {
      if (!running.signal.aborted) progress.append(` The search has stopped. ${error}`);
    }
    running = undefined;
    button.textContent = label;
  }

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (running) running.abort();
    else search(list.children.length + LOGS_PER_ROUND);
  });
  search(LOGS_PER_ROUND);
}
