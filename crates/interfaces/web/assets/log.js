// Adds lines to a log: new ones when app.js refreshes the page, and others when the reader scrolls or searches.
//
// Each step holds one range of its lines. Lines are merged by number, so a lost answer leaves no gap or double.

/** Past these limits, the lines farthest from the new ones are removed. */
const MAX_LINES = 3000;
const MAX_CHARACTERS = 1_000_000;
/** The room below the last line while the page follows it. */
const MARGIN_PX = 32;
/** Lines are loaded when the reader comes this close to them. */
const LOAD_AHEAD_PX = 800;

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
/** @type {(selector: string, root?: ParentNode) => HTMLElement[]} */
const all = (selector, root = main) => Array.from(root.querySelectorAll(selector));
/** @type {(line: Element) => number} */
const numberOf = (line) => Number(line.id.slice(1));
/** Steps unfold by themselves only once, so that the reader can fold them. */
const unfolded = new WeakSet(all(".step[open]"));
/** The page's own scrolling updates this at once, so that only the reader's scrolling loads lines. */
let lastScrollY = scrollY;
let isLoading = false;
/** Counts searches, so that a late answer cannot replace a newer one. */
let searches = 0;

/** @returns {string} The words whose matches the page marks. */
function searchedWords() {
  return new URLSearchParams(location.search).get("search") ?? "";
}

/**
 * @param {string} href
 * @returns {Promise<Document>} An empty document if the request fails.
 */
async function fetchPage(href) {
  const text = await fetch(href).then((answer) => answer.text()).catch(() => "");
  return new DOMParser().parseFromString(text, "text/html");
}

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
  const search = searchedWords() && `&search=${encodeURIComponent(searchedWords())}`;
  all(".output > p > a", step).forEach((link, at) => {
    link.setAttribute("href", `?attempt=${step.parentElement?.dataset.attempt}${search}&${positions[at]}`);
  });
}

/**
 * @param {HTMLElement} link
 * @returns {Promise<boolean>} Whether the link's lines could be added to its step.
 */
async function load(link) {
  const step = /** @type {HTMLElement} */ (link.closest(".step"));
  const fresh = (await fetchPage(link.getAttribute("href") ?? "")).getElementById(step.id);
  const added = fresh?.querySelector(".line");
  if (!fresh || !added) return false;
  const visible = all(".lines > :not(.group-end)", step);
  const anchor = visible.at(link.closest(".earlier") ? 0 : -1) ?? step;
  const top = anchor.getBoundingClientRect().top;
  merge(step, fresh);
  trim(numberOf(added));
  all(".step").forEach(updateLinks);
  if (anchor.isConnected) scrollBy(0, anchor.getBoundingClientRect().top - top);
  lastScrollY = scrollY;
  return true;
}

/** @param {HTMLElement} link If its lines cannot be added, its page is opened and says why. */
async function loadOrOpen(link) {
  if (!(await load(link))) location.assign(link.getAttribute("href") ?? "");
}

/**
 * @param {boolean} isDown
 * @returns {HTMLElement | undefined} The link to the lines that the reader is scrolling towards.
 */
function linkAhead(isDown) {
  const chosenTop = all(".chosen")[0]?.getBoundingClientRect().top ?? Infinity;
  return all(`.step[open] ${isDown ? ".later" : ".earlier"}:not([hidden]) > :first-child`).find((link) => {
    const { top } = link.getBoundingClientRect();
    // New lines must not push away what the reader has gone to: a link, the page's top or the chosen line.
    if (link.parentElement?.querySelector(":focus-visible") && top > 0 && top < innerHeight) return false;
    if (!isDown) return scrollY > 0 && top > -LOAD_AHEAD_PX && top < innerHeight;
    return top > 0 && top < innerHeight + LOAD_AHEAD_PX && !(top < chosenTop && chosenTop < innerHeight);
  });
}

async function loadWhileScrolling() {
  const link = !isLoading && scrollY !== lastScrollY && linkAhead(scrollY > lastScrollY);
  lastScrollY = scrollY;
  if (!link) return;
  isLoading = true;
  await load(link);
  isLoading = false;
}

/** @param {string} href The page of a match, whose lines and controls replace those of this page. */
async function showMatch(href) {
  const search = ++searches;
  const page = await fetchPage(href);
  if (search !== searches) return;
  const [steps] = all(".steps", page);
  if (!steps) return location.assign(href);
  history.replaceState(null, "", href);
  const focused = all("#matches :focus")[0]?.getAttribute("rel");
  // A screen reader announces the count only if its element stays.
  const [status] = all("#matches [role=status]");
  status.textContent = all("#matches [role=status]", page)[0].textContent;
  for (const link of all("#matches a")) link.remove();
  status.after(...all("#matches a", page));
  if (focused) all(`#matches [rel=${focused}]`)[0]?.focus({ preventScroll: true });
  if (main.querySelector("#matches [rel]")) {
    for (const line of all("[autofocus]", steps)) line.autofocus = false;
    all(".steps")[0].replaceWith(steps);
    scrollToPosition();
  } else {
    for (const mark of all(".line mark")) mark.replaceWith(...mark.childNodes);
    all(".step").forEach(updateLinks);
  }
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
  lastScrollY = scrollY;
}

/** `autofocus` may leave the chosen line at an edge of the screen, without the lines that lead to it. */
function scrollToPosition() {
  const [chosen] = all(".chosen");
  const offCentre = chosen ? chosen.getBoundingClientRect().top - innerHeight / 2 : 0;
  if (Math.abs(offCentre) > innerHeight / 5) scrollBy(0, offCentre);
  lastScrollY = scrollY;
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
  const isAtEnd = distanceToEnd() <= 0 && !lastStep()?.querySelector(".later:not([hidden])");
  const follows = isAtEnd && !main.querySelector(".chosen mark");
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
    loadOrOpen(link);
  } else if (link.matches("#matches .button")) {
    showMatch(link.href);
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
  if (step && !step.querySelector(".line")) all(".later:not([hidden]) > :first-child", step).forEach(loadOrOpen);
});

// Enter goes to the next match, and with Shift to the previous one.
main.addEventListener("keydown", (event) => {
  const input = event.target;
  if (event.key !== "Enter" || event.isComposing) return;
  if (!(input instanceof HTMLInputElement && input.matches(".toolbar [type=search]"))) return;
  event.preventDefault();
  const search = input.value.trim();
  const attempt = all(".steps")[0].dataset.attempt ?? "";
  const neighbour = all(`#matches [rel=${event.shiftKey ? "prev" : "next"}]`)[0]?.getAttribute("href");
  showMatch(neighbour && search === searchedWords() ? neighbour : `?${new URLSearchParams({ attempt, search })}`);
});

document.addEventListener("keydown", (event) => {
  const { target, key } = event;
  if (!(target instanceof HTMLElement) || target.matches("input, textarea") || event.ctrlKey || event.metaKey) return;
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
addEventListener("scroll", loadWhileScrolling, { passive: true });
