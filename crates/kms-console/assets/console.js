// Keeps a page up to date: fetches its own URL again, and changes only the nodes that differ. Focus, typed text and
// open records therefore stay as they are.

const RELOAD_PAUSE_MS = 500;
const FIRST_PAUSE_MS = 150;
const TIMEOUT_MS = 5000;

let isPaused = false;
let updatedAt = new Date();

/**
 * Makes a node equal to another one of the same kind.
 * @param {Node} present
 * @param {Node} wanted
 */
function update(present, wanted) {
  if (!(present instanceof Element && wanted instanceof Element)) {
    if (present.nodeValue !== wanted.nodeValue) present.nodeValue = wanted.nodeValue;
    return;
  }
  if (present.isEqualNode(wanted)) return;
  for (const name of present.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) present.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  updateChildren(present, wanted);
}

/**
 * Pairs children by their ID, and those without one by their position.
 * @param {Element} present
 * @param {Element} wanted
 */
function updateChildren(present, wanted) {
  const idOf = (/** @type {Node} */ node) => (node instanceof Element && node.getAttribute("id")) || "";
  const wantedIds = new Set(Array.from(wanted.children, idOf));
  const rest = Array.from(present.childNodes);
  for (const node of Array.from(wanted.childNodes)) {
    while (rest.length > 0 && idOf(rest[0]) && !wantedIds.has(idOf(rest[0]))) present.removeChild(rest.splice(0, 1)[0]);
    const isSame = (/** @type {Node} */ other) => other.nodeName === node.nodeName && idOf(other) === idOf(node);
    const index = (idOf(node) ? rest : rest.slice(0, 1)).findIndex(isSame);
    if (index < 0) {
      present.insertBefore(node, rest[0] || null);
      continue;
    }
    for (const skipped of rest.splice(0, index)) skipped.remove();
    update(rest.splice(0, 1)[0], node);
  }
  for (const node of rest) node.remove();
}

/**
 * Says that the page is no longer current, and removes its colours.
 * @param {string} reason
 */
function markStale(reason) {
  const stale = document.getElementById("stale");
  if (!stale || !stale.hidden) return;
  stale.textContent = `${reason} This page shows the state of ${updatedAt.toISOString().slice(11, 19)} UTC.`;
  stale.hidden = false;
  document.body.classList.add("is-stale");
}

/** @param {Response} response */
async function parse(response) {
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

async function reload() {
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), TIMEOUT_MS);
  try {
    const response = await fetch(location.href, { signal: timeout.signal });
    const page = await parse(response);
    if (isPaused) return;
    if (!response.ok) return markStale(`The console answers with status ${response.status}.`);
    update(document.body, page.body);
    updatedAt = new Date();
  } catch (_error) {
    markStale("The console does not answer.");
  } finally {
    clearTimeout(timer);
  }
}

async function keepReloading() {
  if (!isPaused && !document.hidden) await reload();
  setTimeout(keepReloading, RELOAD_PAUSE_MS);
}

/**
 * Sends a form without leaving the page, which then shows the effect. A refusal is shown as a page of its own.
 * @param {HTMLFormElement} form
 * @param {HTMLButtonElement} button
 */
async function send(form, button) {
  const body = new URLSearchParams([[button.name, button.value]]);
  for (const input of form.querySelectorAll("input")) body.append(input.name, input.value);
  const response = await fetch(form.action, { method: "POST", body }).catch(() => null);
  if (response && !response.ok) {
    const page = await parse(response);
    isPaused = true;
    update(document.body, page.body);
  }
}

document.addEventListener("submit", (event) => {
  const [form, button] = [event.target, event.submitter];
  if (form instanceof HTMLFormElement && button instanceof HTMLButtonElement && form.hasAttribute("data-stay")) {
    event.preventDefault();
    send(form, button);
  }
});

document.addEventListener("click", ({ target }) => {
  if (target instanceof HTMLButtonElement && target.id === "pause") {
    isPaused = !isPaused;
    target.setAttribute("aria-pressed", String(isPaused));
    if (isPaused) markStale("Paused.");
  }
});

if (document.body.hasAttribute("data-live")) setTimeout(keepReloading, FIRST_PAUSE_MS);
