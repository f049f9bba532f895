// Application shell: authentication, routing and focus management.

import { call, CallError, Code } from "./api.js";
import { changePage } from "./change.js";
import { clusterPage } from "./cluster.js";
import { closeDialog } from "./dialog.js";
import { el, render } from "./dom.js";
import { linksPage } from "./links_page.js";
import { poll } from "./live.js";
import { notice, errorView } from "./notice.js";
import { fetchReviews, onReviews, openReviews } from "./open_reviews.js";
import { reviewPage, reviewsPage } from "./reviews.js";
import { startRouter, parseRoute } from "./route.js";
import { authMethod, hasRole, isSignedIn, loadIdentity, signIn, signOut, userName } from "./session.js";
import { signInPage } from "./sign_in.js";
import { finishSignOn } from "./sign_on.js";
import { stackPage } from "./stack.js";
import { stacksPage } from "./stacks.js";

/** @typedef {import("./route.js").Route} Route */
/**
 * A rendered page. `move` handles a route change in place and returns the new title, or `null` if the route
 * needs a different page.
 * @typedef {{title: string, element: HTMLElement, move?: (place: Route) => string | null}} Page
 */

const main = /** @type {HTMLElement} */ (document.getElementById("main"));

const ALARM_POLL_INTERVAL_MS = 20_000;
const REVIEW_POLL_INTERVAL_MS = 5000;
let isWatching = false;

/** @type {{page: Page, controller: AbortController} | null} */
let current = null;

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 * @returns {Page}
 */
function open(route, signal) {
  switch (route.page) {
    case "stacks":
      return stacksPage(signal);
    case "links":
      return linksPage(signal);
    case "cluster":
      return clusterPage(signal);
    case "reviews":
      return route.id ? reviewPage(route, signal) : reviewsPage(signal);
    case "new":
      return changePage(signal);
    case "stack":
      return stackPage(route, signal);
    case "none":
      return { title: "Page not found", element: el("h1", { tabindex: "-1" }, "Page not found") };
  }
}

function show() {
  closeDialog();
  const route = parseRoute(location.pathname);
  for (const link of document.querySelectorAll("header nav a")) {
    const section = ["stack", "new", "links"].includes(route.page) ? "stacks" : route.page;
    const isCurrent = link.getAttribute("data-page") === section;
    if (isCurrent) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  const title = current?.page.move?.(route);
  if (title) {
    document.title = `${title} · Anneal`;
    return;
  }
  // After sign-in, the focus is inside the form that is about to be replaced.
  const isFirst = !current && !main.contains(document.activeElement);
  current?.controller.abort();
  const controller = new AbortController();
  const page = open(route, controller.signal);
  current = { page, controller };
  document.title = `${page.title} · Anneal`;
  main.replaceChildren(page.element);
  if (route.page === "stacks" || route.page === "stack") fetchReviews(controller.signal).catch(() => {});
  if (isFirst) return;
  scrollTo(0, 0);
  // Focus the heading, so that screen readers announce the new page and tabbing continues from it.
  const heading = /** @type {HTMLElement | null} */ (main.querySelector("h1"));
  (heading ?? main).focus({ preventScroll: true });
}

/** @param {string} message */
function showSignIn(message) {
  closeDialog();
  current?.controller.abort();
  current = null;
  document.title = "Sign in · Anneal";
  document.getElementById("who")?.replaceChildren();
  main.replaceChildren(signInPage(message, start));
  main.querySelector("h1")?.focus();
}

/**
 * Signs in with the code of a link. A user who is already authenticated must confirm, because the code may
 * belong to another person, who could then see everything done in the session.
 * @param {string} code
 * @returns {Promise<string>} an error message, or an empty string
 */
async function redeem(code) {
  const identity = await loadIdentity().catch(() => null);
  if (!identity) return signIn({ code });
  const question = `You are signed in as ${userName()}. Switch to the identity of the person who created this link?`;
  const isAutomatic = !isSignedIn() && ["user", "nothing"].includes(identity.known_by);
  if (!isAutomatic) return confirm(question) ? signIn({ code }) : "";
  // The member grants this browser everything without a session, and usually the link is the user's own.
  // Only the session reveals whose link it is, and ending the session restores the automatic identity.
  const error = await signIn({ code });
  if (error) return error;
  await loadIdentity().catch(() => null);
  if (hasRole("admin") || !confirm(question)) await signOut();
  return "";
}

async function start() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  let signInError = await finishSignOn();
  if (code) {
    // Keep the single-use code out of the browser history.
    history.replaceState(null, "", location.pathname + location.search);
    signInError = await redeem(code);
  }
  try {
    const identity = await loadIdentity();
    const onSignOut = async () => {
      await signOut();
      location.reload();
    };
    const container = /** @type {HTMLElement} */ (document.getElementById("who"));
    const signOutButton = isSignedIn()
      ? el("button", { class: "quiet", click: onSignOut }, "Sign out")
      : null;
    render(
      container,
      el("bdi", { title: `Authentication: ${authMethod(identity)}` }, userName()),
      signOutButton,
    );
  } catch (error) {
    if (error instanceof CallError && error.code === Code.UNKNOWN_CALLER) return showSignIn(signInError);
    main.replaceChildren(errorView(error), el("p", { class: "empty" }, "Retrying automatically…"));
    setTimeout(start, 2000);
    return;
  }
  if (signInError) notice(signInError, true);
  show();
  watchCounts();
}

/**
 * Shows a count beside a link in the header.
 * @param {string} page
 * @param {number} total
 * @param {string} noun what is counted, which is also the CSS class
 */
function showCount(page, total, noun) {
  const link = /** @type {Element} */ (document.querySelector(`header [data-page="${page}"]`));
  const label = el("span", { class: "visually-hidden" }, ` ${noun}${total === 1 ? "" : "s"}`);
  render(link, link.firstChild, total > 0 && el("span", { class: noun.replace(" ", "-") }, total, label));
}

/** Polls the cluster's alarms and the open reviews, whose counts appear in the header of every page. */
function watchCounts() {
  if (isWatching) return;
  isWatching = true;
  const controller = new AbortController();
  poll(controller.signal, async () => {
    const { alarms } = await call("Cluster/Status", { local: true });
    showCount("cluster", alarms.length, "alarm");
    return ALARM_POLL_INTERVAL_MS;
  }).catch(() => {
    controller.abort();
    isWatching = false;
  });
  poll(controller.signal, async () => {
    // Listing reviews needs a leader. Pages that work without a leader must not appear disconnected.
    await fetchReviews(controller.signal).catch(() => {});
    return REVIEW_POLL_INTERVAL_MS;
  });
}

onReviews(() => showCount("reviews", openReviews().length, "open review"));

window.addEventListener("unhandledrejection", ({ reason }) => {
  if (reason instanceof DOMException && reason.name === "AbortError") return;
  if (reason instanceof CallError && reason.code === Code.UNKNOWN_CALLER)
    showSignIn("Your session has ended.");
  else notice(reason instanceof Error ? reason.message : String(reason), true);
});

window.addEventListener("signed-out", () => showSignIn("Your session has ended."));

// Following the link would add a history entry and re-render the page.
document.querySelector(".skip")?.addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});

startRouter(show);
// Handles a sign-in URL that is opened in a tab where the UI is already loaded.
window.addEventListener("hashchange", () => location.hash.startsWith("#code=") && start());
start();
