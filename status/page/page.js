// Polls the page once per second and patches the DOM. It renders nothing itself, and the page works
// without it. The CSS shows "No data" 3 s after loading; each fresh response restarts that timer.
"use strict";

const $ = (s, e = document) => e.querySelector(s), $$ = (s, e = document) => [...e.querySelectorAll(s)];
const pollInterval = 1000, staleAfter = 3000, fetchTimeout = 5000;
const root = document.documentElement;
let query = new URLSearchParams(location.search); // the page options
let lastUpdate = Date.now(); // time of the last fresh response
let lastRequestID = 0, inFlight = 0, failed = false;
let focusedTile = ""; // the ID of the small tile that last had the focus

const isPaused = () => query.get("refresh") === "0" || $("#map").matches(".then") && query.has("when");
const staleAnimations = () => [$("#old"), $("#verdict")].flatMap((e) => e.getAnimations());

// morph updates old to match fresh. Unchanged nodes keep their focus, selection and scroll offset.
function morph(old, fresh) {
  if (old.isEqualNode(fresh) || (old.id === "because" && !fresh.firstChild && query.has("url"))) return;
  if (old.nodeType !== Node.ELEMENT_NODE) return void (old.nodeValue = fresh.nodeValue);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name) && !(name === "tabindex" && old.matches("section"))) old.removeAttribute(name);
  const ids = new Set([...fresh.children].map((e) => e.id)), known = new Map();
  for (const e of [...old.children]) if (e.id) ids.has(e.id) ? known.set(e.id, e) : e.remove();
  let at = old.firstChild;
  for (const node of [...fresh.childNodes]) {
    const same = node.id ? known.get(node.id) : at?.nodeName === node.nodeName && !at.id ? at : undefined;
    if (same === at) at = at.nextSibling;
    else old.insertBefore(same ?? node, at);
    if (same) morph(same, node);
  }
  while (at) {
    const gone = at;
    at = at.nextSibling;
    gone.remove();
  }
}

// setTabStops leaves one Tab stop among the small tiles; the arrow keys reach the others.
function setTabStops(map) {
  const tiles = $$(".small a:not([inert])", map), first = tiles.find((a) => a.id === focusedTile) ?? tiles[0];
  for (const a of tiles) a.tabIndex = a === first ? 0 : -1;
  return map;
}

// keepFocus makes a change, and returns the focus to its element or, if that is gone, to its section.
function keepFocus(change) {
  const focused = document.activeElement, section = focused?.closest("section[id]")?.id;
  change();
  if (focused === document.activeElement) return;
  const target = focused.isConnected ? focused : document.getElementById(focused.id) ?? document.getElementById(section);
  if (target?.matches("section:not([tabindex])")) target.tabIndex = -1;
  target?.focus({ preventScroll: true });
}

// announce updates the title and the screen reader's live region, but only if their text changes.
function announce(words, title) {
  if ($("#say").textContent !== words) $("#say").textContent = words;
  if (document.title !== title) document.title = title;
}

// refresh fetches the page and applies it. With the reason "poll", an explanation stays as it is.
async function refresh(reason) {
  const requestID = ++lastRequestID, began = Date.now();
  let page, map;
  inFlight++;
  try {
    const q = new URLSearchParams({ ...Object.fromEntries(query), live: reason });
    const response = await fetch("?" + q, { cache: "no-store", signal: AbortSignal.timeout(fetchTimeout) });
    page = new DOMParser().parseFromString(await response.text(), "text/html");
    map = response.ok && $("#map", page);
  } catch {
    // The "No data" timer keeps running.
  }
  inFlight--;
  failed = !map || map.matches(".old");
  if (!map || requestID !== lastRequestID) return;
  const isFresh = !failed && map.dataset.now !== $("#map").dataset.now && Date.now() - began < staleAfter;
  keepFocus(() => morph($("#map"), setTabStops(map)));
  if (isPaused()) announce($("h1").textContent, page.title);
  if (!isFresh) return;
  lastUpdate = Date.now();
  for (const a of staleAnimations()) a.currentTime = 0;
  announce($("h1").textContent, page.title);
}

// checkStale shows the age of stale data. It uses the wall clock, which also runs during suspend.
function checkStale() {
  const ms = Date.now() - lastUpdate, s = Math.floor(ms / 1000);
  if (ms < staleAfter || isPaused() || (document.hidden && !failed)) return; // hidden tabs are throttled
  for (const a of staleAnimations()) a.finish();
  $("#for").textContent = s < 120 ? ` for ${s} s` : ` for ${Math.floor(s / 60)} min`;
  announce("No data. This page may be out of date.", `No data · ${$("#map").dataset.cluster} · backhand`);
}

// show displays the view that the address names.
// Unless the viewer is typing, that includes the fields.
async function show(isTyping) {
  const before = query, wasPaused = isPaused(), host = $("a.host[aria-current], tr[aria-current] a");
  query = new URLSearchParams(location.search);
  if (!isPaused()) $("#map").classList.remove("still"); // the agent may have stopped meanwhile
  if (wasPaused) lastUpdate = Date.now();
  await refresh("view");
  const differs = (name) => query.get(name) !== before.get(name);
  for (const field of $$("[name=find]:not([type=hidden]), [name=url]:not([type=hidden])")) {
    if (!isTyping && differs(field.name)) field.value = query.get(field.name) ?? "";
  }
  if (differs("route") || differs("farm") || differs("when")) $("#top").scrollIntoView({ block: "nearest" });
  else if (differs("member") || differs("at")) ($("#one h2") ?? host)?.focus();
  else if (differs("url")) $("#because")?.scrollIntoView({ block: "nearest" });
}

// navigate goes to another view. Unless it replaces this one, Back returns here.
function navigate(to, replaces, isTyping) {
  const search = String(new URLSearchParams(to));
  history[replaces || search === String(query) ? "replaceState" : "pushState"](null, "", location.pathname + (search && "?" + search));
  return show(isTyping);
}

const fieldsOf = (form) => [...new FormData(form)].filter(([, value]) => value);

addEventListener("popstate", () => String(new URLSearchParams(location.search)) !== String(query) && show());

addEventListener("click", (e) => {
  const link = e.target.closest('a[href^="?"]');
  if (link && !(e.ctrlKey || e.metaKey || e.shiftKey || e.altKey)) {
    e.preventDefault();
    navigate(link.getAttribute("href"));
  } else if (e.target.matches(".command button")) {
    getSelection().selectAllChildren(e.target.previousElementSibling);
    // navigator.clipboard is unavailable without TLS.
    if (document.execCommand("copy")) e.target.textContent = "Copied";
  }
});

addEventListener("input", (e) => {
  if (e.target.name === "find") navigate(fieldsOf(e.target.form), query.has("find"), true);
});

addEventListener("submit", (e) => {
  e.preventDefault();
  if (e.target.id === "explain") navigate(fieldsOf(e.target));
});

addEventListener("keydown", (e) => {
  if (e.key === "Escape") return $("#close")?.click();
  const [right, down] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[e.key] ?? [];
  if (right === undefined || e.altKey || !e.target.matches?.("a.host")) return;
  e.preventDefault();
  const hosts = $$("a.host:not([inert])"), here = e.target.getBoundingClientRect();
  let best = hosts[hosts.indexOf(e.target) + right], least = Infinity;
  for (const a of down ? hosts : []) {
    const there = a.getBoundingClientRect(), along = down * (there.y - here.y), distance = 3 * along + Math.abs(there.x - here.x);
    if (along > 4 && distance < least) [best, least] = [a, distance];
  }
  if (!best) return;
  focusedTile = best.id;
  setTabStops(document);
  best.focus();
});

function poll() {
  if (!inFlight && !isPaused()) refresh("poll");
}

root.classList.add("js");
setTabStops(document);
document.addEventListener("visibilitychange", poll);
setInterval(poll, pollInterval);
setInterval(checkStale, pollInterval / 4);
