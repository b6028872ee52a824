// @ts-check
"use strict";

// Applies live updates to the page, and filters lists. Without JavaScript, the page reloads every few seconds.

/** Time without updates after which the page is stale. Exceeds one polling interval plus a slow poll. */
const SILENCE_MS = 2600;
/** Delay before reconnecting a rejected stream. */
const RETRY_MS = 1000;

const address = document.body.dataset.live;
const live = document.getElementById("live");
let lastUpdate = performance.now();

/** @param {boolean} stale */
function show(stale) {
  if (live === null || live.classList.contains("stale") === stale && live.dataset.began) return;
  live.dataset.began = "yes";
  live.classList.toggle("stale", stale);
  document.body.classList.toggle("is-stale", stale);
  const time = new Date(Date.now() - (performance.now() - lastUpdate)).toISOString().slice(11, 19);
  live.textContent = stale ? `stale: no update since ${time} UTC` : "live";
}

/**
 * Patches a DOM node to match another with minimal changes, which limits layout work and
 * preserves the user's text selection.
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old instanceof Text && fresh instanceof Text) {
    old.data = fresh.data;
  } else if (old.cloneNode().isEqualNode(fresh.cloneNode())) {
    const [olds, freshes] = [[...old.childNodes], [...fresh.childNodes]];
    freshes.forEach((child, at) => (olds[at] ? morph(olds[at], child) : old.appendChild(child)));
    olds.slice(freshes.length).forEach((child) => child.remove());
  } else {
    old.replaceWith(fresh);
  }
}

/**
 * Replaces the section that has the same id, preserving keyboard focus.
 * @param {string} html
 */
function put(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  const fresh = template.content.firstElementChild;
  const old = fresh && document.querySelector(`section#${CSS.escape(fresh.id)}`);
  if (!fresh || !old) return;
  const focused = old.contains(document.activeElement) ? document.activeElement : null;
  const href = focused?.getAttribute("href");
  for (const details of old.querySelectorAll("details[open]")) {
    fresh.querySelector(`#${CSS.escape(details.id)}`)?.setAttribute("open", "");
  }
  morph(old, fresh);
  if (!focused || focused.isConnected) return;
  const section = old.isConnected ? old : fresh;
  const same = href ? section.querySelector(`[href="${CSS.escape(href)}"]`) : section;
  if (same instanceof HTMLElement) same.focus({ preventScroll: true });
}

/** @param {string} from */
function follow(from) {
  const source = new EventSource(from);
  const markLive = () => {
    lastUpdate = performance.now();
    show(false);
  };
  source.addEventListener("section", (event) => {
    markLive();
    put(event.data);
  });
  source.addEventListener("tick", (event) => {
    markLive();
    if (document.title !== event.data) document.title = event.data;
  });
  source.addEventListener("error", () => {
    // In any other state the browser reconnects automatically.
    if (source.readyState === EventSource.CLOSED) setTimeout(follow, RETRY_MS, from);
  });
}

if (address) {
  follow(address);
  setInterval(() => {
    if (performance.now() - lastUpdate > SILENCE_MS) show(true);
  }, 200);
}

const filter = document.getElementById("filter");
if (filter instanceof HTMLInputElement && document.querySelector(".listing")) {
  // The server has left out the rows that its query does not match.
  const served = filter.defaultValue.toLowerCase();
  const closed = [...document.querySelectorAll(".listing details:not([open])")];
  filter.addEventListener("input", () => {
    const words = filter.value.toLowerCase().split(/\s+/).filter(Boolean);
    if (served && words.length === 0) filter.form?.submit();
    for (const row of document.querySelectorAll(".listing li")) {
      const text = row.getAttribute("data-text")?.toLowerCase() ?? "";
      // A form never submits a choice that is out of sight.
      row.toggleAttribute("hidden", !words.every((word) => text.includes(word)) && !row.querySelector(":checked"));
    }
    for (const file of closed) file.toggleAttribute("open", words.length > 0 || file.querySelector(":checked") !== null);
  });
}
