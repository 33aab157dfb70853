// Every page is readable without this script. It adds live updates, and actions that show their plan before they run.
"use strict";

/**
 * An update from the server: the page title, the HTML of the changed parts, and the IDs of the table rows in order.
 * @typedef {{ title: string, parts: string[], rows?: string[] | null }} Update
 */
/** @typedef {Record<string, FormDataEntryValue | undefined>} Values The parameters of an action. */

const main = /** @type {HTMLElement} */ (document.getElementById("main"));
const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("ask"));
const live = /** @type {HTMLElement} */ (document.getElementById("live"));
document.documentElement.classList.add("scripted");
/** The base path of the pages, which may include a prefix, and the path of this page below it. */
const web = new URL(".", /** @type {HTMLScriptElement} */ (document.currentScript).src).pathname;
const here = location.pathname.slice(web.length);

/** @param {Event} event */
const targetOf = (event) => /** @type {HTMLElement} */ (event.target);

/**
 * Parses HTML from the server. The server escapes all text, and a parsed document runs no scripts.
 * @param {string} html
 */
function nodes(html) {
  const parsed = new DOMParser().parseFromString(`<template>${html}</template>`, "text/html");
  return document.importNode(parsed.getElementsByTagName("template")[0].content, true);
}

// --- Live updates ---

/** @type {EventSource} */
let stream;
/** @type {number | undefined} Timer for the next connection attempt. */
let again;
/** @type {number | undefined} Timer that runs while the connection is down and may still return. */
let late;
/** @type {HTMLElement | null} */
let dragged = null;
/** @type {number | undefined} Timer that runs while a mouse button, a finger or a key is down. */
let held;
/** @type {number | undefined} Timer that runs after the user has selected text. */
let copying;
/** @type {Update[]} Updates that were received and are not shown yet. */
const updates = [];
/** @type {Map<string, Element>} New parts by ID, held back while the user has selected text in the old ones. */
const waiting = new Map();

function follow() {
  stream?.close();
  clearTimeout(again);
  cancelWarning();
  // Browsers allow few connections per host, so a hidden page releases its connection.
  if (document.hidden) return;
  const input = new URLSearchParams(location.search);
  input.set("page", `/web/${here}`);
  input.set("sum", main.dataset.sum ?? "");
  stream = new EventSource(`${web}events?${input}`);
  stream.onopen = () => {
    cancelWarning();
    showConnection(true);
  };
  stream.onmessage = (event) => {
    main.dataset.sum = event.lastEventId;
    updates.push(JSON.parse(event.data));
    applyUpdates();
  };
  stream.onerror = () => {
    // Each connection ends after a minute, and the next one follows.
    late ??= setTimeout(() => showConnection(false), 2000);
    if (stream.readyState === EventSource.CLOSED) again = setTimeout(follow, 5000);
  };
}

/** Cancels the pending "not live" warning, because a connection is open or a new attempt is starting. */
function cancelWarning() {
  clearTimeout(late);
  late = undefined;
}

/** @param {boolean} connected */
function showConnection(connected) {
  live.textContent = connected ? "live" : "not live";
  live.className = connected ? "on" : "off";
}

/** @param {Update} update */
function applyUpdate({ title, parts, rows }) {
  document.title = `${title} · Baton`;
  const fresh = new Map(parts.map((html) => nodes(html).children[0]).map((part) => [part.id, part]));
  // A new section means another page: the cluster or recovery was deleted, or exists again.
  if ([...fresh.values()].some((part) => part.matches("section") && !document.getElementById(part.id))) {
    waiting.clear();
    main.replaceChildren(...fresh.values());
    return;
  }
  for (const [id, part] of fresh) {
    const old = document.getElementById(id);
    if (old) waiting.set(id, part);
  }
  replaceParts();
  const body = document.getElementById("rows");
  if (rows && body) arrange(body, rows, fresh);
  // An empty list has no table, so reload the page when the first row appears.
  else if (rows?.length) location.reload();
}

/** Applies pending updates, except during a click or drag: a moved element would be misclicked, and a replaced one would miss the click. */
function applyUpdates() {
  if (held || dragged) return;
  replaceParts();
  for (const one of updates.splice(0)) applyUpdate(one);
}

/**
 * Checks whether the user has selected text in a part.
 * @param {Element} part
 */
function used(part) {
  const text = getSelection();
  return copying && text && !text.isCollapsed && part.contains(text.anchorNode);
}

/** Replaces the changed parts, except those with selected text. Open menus stay open. */
function replaceParts() {
  for (const [id, part] of waiting) {
    const old = document.getElementById(id);
    if (old && used(old)) continue;
    waiting.delete(id);
    if (!old || old.isEqualNode(part)) continue;
    const focused = old.contains(document.activeElement) ? document.activeElement?.id : "";
    const open = [...old.querySelectorAll("details[open]")].map((details) => details.id);
    const scrolled = old.querySelector(".picture")?.scrollLeft;
    old.replaceWith(part);
    if (scrolled) part.querySelector(".picture")?.scrollTo(scrolled, 0);
    if (part.id === "topology") drawPlots();
    for (const id of open) document.getElementById(id)?.setAttribute("open", "");
    if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
  }
}

/**
 * Makes the table contain exactly these rows in this order. Moves only the rows that are out of place.
 * @param {Element} body
 * @param {string[]} ids
 * @param {Map<string, Element>} fresh
 */
function arrange(body, ids, fresh) {
  const there = new Map([...body.children].map((row) => [row.id, row]));
  const wanted = ids.map((id) => there.get(id) ?? fresh.get(id)).filter((row) => row !== undefined);
  const kept = new Set(wanted);
  for (const row of there.values()) if (!kept.has(row)) row.remove();
  let next = body.firstElementChild;
  for (const row of wanted) {
    if (row === next) next = next.nextElementSibling;
    else body.insertBefore(row, next);
  }
}

/** Maximum time for which a pressed button or a text selection delays updates. */
const HOLD_MAX_MS = 10_000;
function release() {
  clearTimeout(held);
  held = undefined;
  applyUpdates();
}
for (const down of ["pointerdown", "keydown"]) {
  addEventListener(down, () => {
    held ??= setTimeout(release, HOLD_MAX_MS);
  });
}
// Release in a later task, because the click event follows these events. A context menu replaces the release event.
for (const up of ["pointerup", "pointercancel", "keyup", "contextmenu", "blur"]) {
  addEventListener(up, () => setTimeout(release));
}
document.addEventListener("selectionchange", () => {
  clearTimeout(copying);
  copying = setTimeout(() => {
    copying = undefined;
    applyUpdates();
  }, HOLD_MAX_MS);
});

document.addEventListener("visibilitychange", follow);
follow();

// --- Lag plots ---

/** Number of samples in a plot, at one per second. */
const SAMPLES_MAX = 300;
/** Number of samples that fill the width of a new plot. It is compressed as more arrive. */
const SAMPLES_MIN = 30;
/** Lowest top of a plot's scale in seconds, so that a lag of one second looks small. */
const SCALE_MIN_S = 10;
/** @type {Map<string | undefined, number[]>} Lag in seconds by server name, oldest first. NaN means unknown. */
let lags = new Map();

const plots = () => [.../** @type {NodeListOf<SVGElement>} */ (document.querySelectorAll("g.plot"))];

/** Records the lag that each server shows now, and forgets the servers that are gone. */
function sampleLag() {
  const current = live.className === "on" && !document.hidden;
  const sampled = new Map();
  for (const { dataset } of plots()) {
    const samples = [...(lags.get(dataset.name) ?? []), current ? Number(dataset.lag) : Number.NaN];
    sampled.set(dataset.name, samples.slice(-SAMPLES_MAX));
  }
  lags = sampled;
  drawPlots();
}

/** Draws each plot into its 64 by 16 box, with the newest sample on the right and gaps where the lag is unknown. */
function drawPlots() {
  for (const plot of plots()) {
    const samples = lags.get(plot.dataset.name) ?? [];
    const top = Math.max(SCALE_MIN_S, ...samples.filter(Number.isFinite));
    const step = 60 / Math.max(SAMPLES_MIN, samples.length - 1);
    const points = samples.map((lag, index) => {
      if (Number.isNaN(lag)) return "";
      const point = `${(62 - (samples.length - 1 - index) * step).toFixed(1)} ${(14 - (12 * lag) / top).toFixed(1)}`;
      return Number.isFinite(samples[index - 1]) ? `L${point}` : `M${point}h0`;
    });
    plot.querySelector("path")?.setAttribute("d", points.join(""));
  }
}

// A hidden page receives no updates, and its timers are slowed down, so its samples would distort the time axis.
document.addEventListener("visibilitychange", () => lags.clear());
setInterval(sampleLag, 1000);

// --- Search ---

const query = /** @type {HTMLInputElement} */ (document.getElementById("q"));
/** @type {number | undefined} */
let typing;
query.addEventListener("input", () => {
  clearTimeout(typing);
  if (!here) typing = setTimeout(search, 200);
});

/** Shows the clusters that match the search box, without reloading the page. */
async function search() {
  const input = query.value;
  const path = input ? `${web}?q=${encodeURIComponent(input)}` : web;
  const response = await fetch(path).catch(() => null);
  const text = response?.ok ? await response.text().catch(() => "") : "";
  // Drop the result if the user has typed more since.
  if (!text || query.value !== input) return;
  const page = new DOMParser().parseFromString(text, "text/html");
  const found = /** @type {HTMLElement} */ (page.getElementById("main"));
  history.replaceState(null, "", path);
  main.dataset.sum = found.dataset.sum;
  updates.length = 0;
  waiting.clear();
  main.replaceChildren(...[...found.childNodes].map((node) => document.importNode(node, true)));
  follow();
}

document.addEventListener("keydown", (event) => {
  const writes = targetOf(event).closest("input, select, textarea, dialog");
  if (event.key === "/" && !writes) {
    event.preventDefault();
    query.focus();
  }
  if (event.key === "Escape") closeMenus(null);
});

// --- Actions ---

/** Number of the latest request. Responses to older requests are dropped. */
let latestRequest = 0;

/**
 * Sends an action to the server and shows the response in the dialog.
 * @param {"plan" | "do"} what `plan` previews the action, and `do` executes it.
 * @param {Values} values
 */
async function send(what, values) {
  const mine = ++latestRequest;
  // On a recovery's page, the request goes to the URL of its cluster.
  const about = here.split("/").slice(0, 3).join("/");
  const post = { method: "POST", headers: { "content-type": "application/json", "x-baton": "page" } };
  let shown;
  try {
    const got = await fetch(`${web}${about}/${what}`, { ...post, body: JSON.stringify(values) });
    const text = await got.text();
    shown = got.ok ? nodes(text) : messageForm(`The operator rejected the request: ${text}`);
  } catch {
    shown = messageForm("The operator did not respond. The action may have run; check this page before you retry.");
  }
  // Compare request numbers: a dialog's close event can arrive after the next dialog has opened.
  if (mine === latestRequest && dialog.open) show(shown);
}

/**
 * Replaces the content of the dialog and focuses its first control.
 * @param {Node} content
 */
function show(content) {
  dialog.replaceChildren(content);
  /** @type {HTMLElement | null} */ (dialog.querySelector("select, input:not([type=hidden]), button"))?.focus({ preventScroll: true });
  // On a phone, the first control can be below the fold, and the plan must be read from its title.
  dialog.scrollTop = 0;
}

/**
 * Builds a message with a Close button.
 * @param {string} text
 */
function messageForm(text) {
  const form = nodes('<form method="dialog"><p></p><p class="acts"><button>Close</button></p></form>');
  form.querySelectorAll("p")[0].textContent = text;
  return form;
}

/** @param {Values} values */
function showPlan(values) {
  closeMenus(null);
  if (!dialog.open) dialog.showModal();
  show(messageForm("Checking …"));
  send("plan", values);
}

/** @param {Element | null} but The menu to leave open. */
function closeMenus(but) {
  for (const menu of document.querySelectorAll(".menu[open]")) if (menu !== but) menu.removeAttribute("open");
}

document.addEventListener("click", (event) => {
  const button = /** @type {HTMLElement | null} */ (targetOf(event).closest("[data-act]"));
  if (targetOf(event).closest("[data-close]")) dialog.close();
  else if (button) showPlan({ ...button.dataset });
  else closeMenus(targetOf(event).closest(".menu"));
});

const values = () => Object.fromEntries(new FormData(dialog.getElementsByTagName("form")[0]));
dialog.addEventListener("change", (event) => {
  if ("again" in targetOf(event).dataset) showPlan(values());
});
dialog.addEventListener("submit", (event) => {
  if (event.submitter?.getAttribute("value") !== "do") return;
  event.preventDefault();
  const input = values();
  show(messageForm("In progress. You can close this dialog; the action continues, and the page shows its progress."));
  send("do", input);
});

// Dragging a replica onto a server makes that server its source.
/** @type {(event: Event) => HTMLElement | null} */
const server = (event) => targetOf(event).closest?.("tr[data-server]");
document.addEventListener("dragstart", (event) => {
  dragged = document.body.matches(".read-only") ? null : server(event);
  dragged?.classList.add("dragged");
});
document.addEventListener("dragover", (event) => {
  const target = server(event);
  for (const row of document.querySelectorAll(".target")) if (row !== target) row.classList.remove("target");
  if (!dragged || !target || target === dragged) return;
  event.preventDefault();
  target.classList.add("target");
});
document.addEventListener("drop", (event) => {
  const target = server(event);
  if (!dragged || !target || target === dragged) return;
  event.preventDefault();
  showPlan({ act: "move", server: dragged.dataset.server, source: target.dataset.server });
});
document.addEventListener("dragend", () => {
  for (const row of document.querySelectorAll(".target, .dragged")) row.classList.remove("target", "dragged");
  dragged = null;
  applyUpdates();
});
