// The frame of all pages: who looks, which page is shown, and where the focus goes.

import { call, CallError, Code } from "./api.js";
import { changePage } from "./change.js";
import { clusterPage } from "./cluster.js";
import { dropQuestion } from "./dialog.js";
import { el, put } from "./dom.js";
import { repeat } from "./live.js";
import { notice, refusal } from "./notice.js";
import { begin, read } from "./route.js";
import { inWords, isSignedIn, learn, signIn, signOut } from "./session.js";
import { signInPage } from "./sign_in.js";
import { stackPage } from "./stack.js";
import { stacksPage } from "./stacks.js";

/** @typedef {import("./route.js").Place} Place */
/**
 * What a page gives: its name and content, and `move` if it can go to another place by itself.
 * @typedef {{title: string, element: HTMLElement, move?: (place: Place) => string | null}} Page
 */

const main = /** @type {HTMLElement} */ (document.getElementById("main"));

const ALARMS_PAUSE_MS = 20_000;
let isWatching = false;

/** @type {{page: Page, closes: AbortController} | null} */
let current = null;

/**
 * @param {Place} place
 * @param {AbortSignal} signal
 * @returns {Page}
 */
function open(place, signal) {
  switch (place.page) {
    case "stacks":
      return stacksPage(signal);
    case "cluster":
      return clusterPage(signal);
    case "new":
      return changePage(signal);
    case "stack":
      return stackPage(place, signal);
    case "none":
      return { title: "No such page", element: el("h1", { tabindex: "-1" }, "There is no such page") };
  }
}

function show() {
  dropQuestion();
  const place = read(location.pathname);
  for (const link of document.querySelectorAll("header nav a")) {
    const isHere =
      link.getAttribute("data-page") ===
      (place.page === "stack" || place.page === "new" ? "stacks" : place.page);
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  const title = current?.page.move?.(place);
  if (title) {
    document.title = `${title} · Anneal`;
    return;
  }
  // Whoever has just signed in had the focus in what is replaced now.
  const isFirst = !current && !main.contains(document.activeElement);
  current?.closes.abort();
  const closes = new AbortController();
  const page = open(place, closes.signal);
  current = { page, closes };
  document.title = `${page.title} · Anneal`;
  main.replaceChildren(page.element);
  if (isFirst) return;
  scrollTo(0, 0);
  // So that a screen reader says where one is now, and the next Tab goes on from there.
  const heading = /** @type {HTMLElement | null} */ (main.querySelector("h1"));
  (heading ?? main).focus({ preventScroll: true });
}

/** @param {string} why */
function askWho(why) {
  dropQuestion();
  current?.closes.abort();
  current = null;
  document.title = "Sign in · Anneal";
  document.getElementById("who")?.replaceChildren();
  main.replaceChildren(signInPage(why, start));
  main.querySelector("h1")?.focus();
}

/**
 * Whether a code is to be used. Somebody who is known has none to use, or may have been sent that of somebody else, who would see
 * whatever is done from then on.
 * @param {string} code
 */
async function wants(code) {
  const who = await learn().catch(() => null);
  if (!code || who?.known_by === "user" || who?.known_by === "nothing") return false;
  return !who || confirm(`You are ${inWords(who)}. Go on as whoever has given you this address?`);
}

async function start() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  let refused = "";
  if (code) {
    // It is good for once, and belongs into no history.
    history.replaceState(null, "", location.pathname + location.search);
    if (await wants(code)) refused = await signIn({ code });
  }
  try {
    const who = await learn();
    const leave = async () => {
      await signOut();
      location.reload();
    };
    const place = /** @type {HTMLElement} */ (document.getElementById("who"));
    const out = isSignedIn() ? el("button", { class: "quiet", click: leave }, "Sign out") : null;
    put(place, el("bdi", { title: `known by ${who.known_by}` }, inWords(who)), out);
  } catch (error) {
    if (error instanceof CallError && error.code === Code.UNKNOWN_CALLER) return askWho(refused);
    main.replaceChildren(refusal(error), el("p", { class: "empty" }, "This page asks again by itself."));
    setTimeout(start, 2000);
    return;
  }
  if (refused) notice(refused, true);
  show();
  watchAlarms();
}

/** Wherever one is, it is said that the cluster needs somebody. */
function watchAlarms() {
  if (isWatching) return;
  isWatching = true;
  const link = /** @type {Element} */ (document.querySelector('header [data-page="cluster"]'));
  repeat(new AbortController().signal, async () => {
    const { alarms } = await call("Cluster/Status", { local: true });
    const many = alarms.length;
    const mark = el(
      "span",
      { class: "alarm" },
      many,
      el("span", { class: "unseen" }, many === 1 ? " alarm" : " alarms"),
    );
    put(link, "Cluster", many > 0 ? mark : null);
    return ALARMS_PAUSE_MS;
  }).catch(() => (isWatching = false));
}

window.addEventListener("unhandledrejection", ({ reason }) => {
  if (reason instanceof DOMException && reason.name === "AbortError") return;
  if (reason instanceof CallError && reason.code === Code.UNKNOWN_CALLER) askWho("Your session has ended.");
  else notice(reason instanceof Error ? reason.message : String(reason), true);
});

window.addEventListener("signed-out", () => askWho("Your session has ended."));

// Followed as a link it would be a step in the history, and the page would be made anew.
document.querySelector(".skip")?.addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});

begin(show);
// An address with a code, opened where these pages are shown already.
window.addEventListener("hashchange", () => location.hash.startsWith("#code=") && start());
start();
