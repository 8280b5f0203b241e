// Adds lines to a log: new ones when app.js refreshes the page, and others when the reader asks for them.
//
// Each step holds one range of its lines. Lines are merged by number, so a lost answer leaves no gap or double.

/** Past these limits, the lines farthest from the new ones are removed. */
const MAX_LINES = 3000;
const MAX_CHARACTERS = 1_000_000;
/** The room below the last line while the page follows it. */
const MARGIN_PX = 32;

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
/** @type {(selector: string, root?: ParentNode) => HTMLElement[]} */
const all = (selector, root = main) => Array.from(root.querySelectorAll(selector));
/** @type {(line: Element) => number} */
const numberOf = (line) => Number(line.id.slice(1));
/** Steps unfold by themselves only once, so that the reader can fold them. */
const unfolded = new WeakSet(all(".step[open]"));

/** @param {Element} line If it is the title of a group, the group's other lines stay. */
function removeLine(line) {
  if (line.matches("summary")) line.parentElement?.replaceWith(...line.parentElement.children);
  line.remove();
}

/** @param {Element} box Lines in it that follow a group without an end move into that group. */
function regroup(box) {
  for (const line of all(":scope > .line", box)) {
    const before = line.previousElementSibling;
    if (before?.matches("details") && !before.lastElementChild?.matches(".group-end")) before.append(line);
  }
}

/**
 * Moves the lines of `fresh` into `step`. They replace its lines if there would be a gap between them.
 * @param {HTMLElement} step
 * @param {Element} fresh
 */
function merge(step, fresh) {
  const [[box], had, lines] = [all(".lines", step), all(".line", step), all(".line", fresh)];
  if (lines.length === 0) return;
  const [start, first] = [numberOf(lines[0]), numberOf(had[0] ?? lines[0])];
  if (start > first + had.length || start + lines.length < first) box.replaceChildren();
  for (const line of lines) {
    line.classList.remove("chosen");
    line.autofocus = false;
    const known = had[numberOf(line) - first];
    // The last line may have been unfinished.
    if (known) removeLine(known === had.at(-1) && known.textContent !== line.textContent ? known : line);
  }
  const parts = all(".lines > *", fresh);
  const earlier = parts.filter((part) => numberOf(part.querySelector(".line") ?? part) < first);
  box.prepend(...earlier);
  box.append(...parts.slice(earlier.length));
  regroup(box);
}

/** @param {number} near The number of a line that must stay. */
function trim(near) {
  const lines = all(".step .line");
  let characters = lines.reduce((sum, line) => sum + line.textContent.length, 0);
  while (lines.length > MAX_LINES || characters > MAX_CHARACTERS) {
    const isTopFarther = numberOf(lines[lines.length >> 1]) < near;
    const [line] = lines.splice(isTopFarther ? 0 : -1, 1);
    characters -= line.textContent.length;
    removeLine(line);
  }
}

/** @param {HTMLElement} step Its links must lead to the lines that it does not hold. */
function updateLinks(step) {
  const [first, last, lines] = [Number(step.dataset.first), Number(step.dataset.last), all(".line", step)];
  const start = lines.length > 0 ? numberOf(lines[0]) : first;
  const end = start + lines.length;
  all(".earlier", step)[0].hidden = start <= first;
  all(".later", step)[0].hidden = end > last;
  // One line is fetched again, in case it was unfinished.
  const positions = [`to=${start - 1}`, `line=${first}`, `from=${Math.max(first, end - 1)}`, `line=${last}`];
  all(".output > p > a", step).forEach((link, at) => {
    link.setAttribute("href", `?attempt=${step.parentElement?.dataset.attempt}&${positions[at]}`);
  });
}

/** @param {HTMLElement} link Its lines are added to its step. If that fails, its page is opened and says why. */
async function load(link) {
  const [step, href] = [/** @type {HTMLElement} */ (link.closest(".step")), link.getAttribute("href") ?? ""];
  const text = await fetch(href).then((answer) => answer.text()).catch(() => "");
  const fresh = new DOMParser().parseFromString(text, "text/html").getElementById(step.id);
  const added = fresh?.querySelector(".line");
  if (!fresh || !added) return location.assign(href);
  const visible = all(".lines > :not(.group-end)", step);
  const anchor = visible.at(link.closest(".earlier") ? 0 : -1) ?? step;
  const top = anchor.getBoundingClientRect().top;
  merge(step, fresh);
  trim(numberOf(added));
  all(".step").forEach(updateLinks);
  if (anchor.isConnected) scrollBy(0, anchor.getBoundingClientRect().top - top);
}

/** @returns {HTMLElement | undefined} The last step with output. */
function lastStep() {
  return all(".step").findLast((step) => Number(step.dataset.last) >= Number(step.dataset.first));
}

/** @returns {number} How far the end of the output is below the screen, in pixels. */
function distanceToEnd() {
  return (lastStep()?.getBoundingClientRect().bottom ?? 0) - innerHeight;
}

function scrollToEnd() {
  scrollBy(0, Math.max(0, distanceToEnd() + MARGIN_PX));
}

/** `autofocus` may have scrolled before the lines below the chosen one had arrived. */
function scrollToPosition() {
  const [chosen] = all(".chosen");
  if (chosen && chosen.getBoundingClientRect().top > innerHeight * 0.7) chosen.scrollIntoView({ block: "center" });
  if (!chosen && main.querySelector("[data-running]")) scrollToEnd();
}

/**
 * A reader who has scrolled away gets only lines that need not push out others.
 * @param {HTMLElement} log
 * @param {HTMLElement} fresh
 * @param {boolean} follows
 */
function addNewLines(log, fresh, follows) {
  const hasRoom = all(".line", log).length < MAX_LINES / 2 && log.textContent.length < MAX_CHARACTERS / 2;
  for (const from of all(".step", fresh)) {
    const [step, [line]] = [document.getElementById(from.id), all(".line", from)];
    if (!step) continue;
    const fits = line && (numberOf(line) === Number(from.dataset.first) || document.getElementById(line.id));
    if (follows || (hasRoom && fits)) merge(step, from);
    if (from.hasAttribute("open") && !unfolded.has(step)) {
      unfolded.add(step);
      step.toggleAttribute("open", true);
    }
  }
}

main.addEventListener("before-refresh", (event) => {
  const [{ searchParams }, [log]] = [/** @type {CustomEvent<URL>} */ (event).detail, all(".steps")];
  if (!log) return;
  for (const name of ["line", "from", "to", "step"]) searchParams.delete(name);
  const unfinished = log.hasAttribute("data-running") ? 1 : 0;
  searchParams.set("after", String(Math.max(0, Number(log.dataset.lines) - unfinished)));
  searchParams.set("of", log.dataset.attempt ?? "");
});

main.addEventListener("before-patch", (event) => {
  const page = /** @type {CustomEvent<HTMLElement>} */ (event).detail;
  const [[log], [fresh], [problem]] = [all(".steps"), all(".steps", page), all("#unreadable", page)];
  // Keep what has been read while no holder of the log answers.
  all(".log")[0]?.toggleAttribute("data-keep", Boolean(log && problem));
  if (log && problem) all("#end")[0].replaceChildren(problem);
  if (!fresh) return;
  // Microtasks run after the patch.
  if (log?.id !== fresh.id) return queueMicrotask(scrollToPosition);
  if (!log.hasAttribute("data-running")) return;
  const follows = distanceToEnd() <= 0 && !lastStep()?.querySelector(".later:not([hidden])");
  addNewLines(log, fresh, follows);
  queueMicrotask(() => {
    if (follows) trim(Infinity);
    all(".step").forEach(updateLinks);
    if (follows) scrollToEnd();
  });
});

main.addEventListener("click", (event) => {
  const link = event.target;
  if (!(link instanceof HTMLAnchorElement) || event.ctrlKey || event.metaKey || event.shiftKey) return;
  if (link.matches(".output > p > :first-child")) {
    load(link);
  } else if (link.matches(".line > a")) {
    all(".chosen")[0]?.classList.remove("chosen");
    link.parentElement?.classList.add("chosen");
    history.replaceState(null, "", link.href);
  } else if (link.hash === "#end" && link.href === location.href) {
    // The browser would only scroll, but the last lines may not be here.
    history.scrollRestoration = "manual";
    location.reload();
  } else {
    return;
  }
  event.preventDefault();
});

// A step outside the window gets its first lines when the reader unfolds it.
main.addEventListener("click", ({ target }) => {
  const step = target instanceof Element && target.closest(".step:not([open])");
  if (step && !step.querySelector(".line")) all(".later:not([hidden]) > :first-child", step).forEach(load);
});

document.addEventListener("keydown", (event) => {
  const { target, key } = event;
  if (!(target instanceof HTMLElement) || target.matches("input") || event.ctrlKey || event.metaKey) return;
  let next = key === "/" ? all("[type=search]")[0] : undefined;
  if (target.matches(".line > a, summary.line") && (key === "ArrowUp" || key === "ArrowDown")) {
    const stops = all(".line > a, summary.line").filter((stop) => stop.checkVisibility());
    next = stops[stops.indexOf(target) + (key === "ArrowUp" ? -1 : 1)];
  }
  if (!next) return;
  event.preventDefault();
  next.focus();
});

scrollToPosition();
