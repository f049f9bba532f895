// One stack: what it is doing, what holds it up, and a page for each of its sides.

import { call, CallError, change, Code, wordsOf } from "./api.js";
import { actions, isPaused } from "./actions.js";
import { changeView } from "./change.js";
import { el, put } from "./dom.js";
import { eventsView } from "./events_view.js";
import { insist } from "./live.js";
import { notice, refusal } from "./notice.js";
import { outputsView } from "./outputs.js";
import { badge, bar, inWords } from "./phases.js";
import { picture } from "./picture.js";
import { resourcesView } from "./resources.js";
import { revisionsView } from "./revisions.js";
import { toStack } from "./route.js";
import { may } from "./session.js";
import { watch } from "./watch.js";
import { count, done, name, number, plain, time } from "./words.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {import("./types.js").Checked} Checked */
/** @typedef {import("./types.js").Revision} Revision */
/** @typedef {import("./route.js").Place} Place */
/** @typedef {Extract<Place, {page: "stack"}>} StackPlace */
/**
 * What the views of a stack know of it.
 * @typedef {object} Context
 * @property {{namespace: string, name: string}} ref
 * @property {() => Stack | null} stack as it is now
 * @property {() => Checked | null} checked what the last look has found
 * @property {AbortSignal} signal ends with the view
 */
/**
 * @typedef {object} StackView
 * @property {HTMLElement} element
 * @property {(stack: Stack) => void} [changed]
 * @property {(event: StackEvent) => void} [happened]
 * @property {(place: StackPlace) => void} [move]
 */

/** @type {[import("./route.js").View, string][]} */
const VIEWS = [
  ["graph", "Graph"],
  ["resources", "Resources"],
  ["events", "Events"],
  ["outputs", "Outputs"],
  ["revisions", "Revisions"],
];

/**
 * @param {StackPlace} first
 * @param {AbortSignal} signal
 */
export function stackPage(first, signal) {
  const ref = { namespace: first.namespace, name: first.name };
  let place = first;
  /** @type {Stack | null} */
  let stack = null;
  /** @type {Revision | null} */
  let newest = null;
  /** @type {Checked | null} */
  let checked = null;
  /** @type {{is: StackView, closes: AbortController} | null} */
  let view = null;
  let announced = "";
  let isLost = false;
  /** The revision about which somebody was asked who made it. */
  let asked = -1;

  const head = el("div", { class: "stack-head" });
  const said = el("p", { class: "unseen", role: "status" });
  const tabs = el("nav", { class: "tabs", "aria-label": `Sides of ${ref.name}` });
  const body = el("div", { class: "body" });
  const element = el("div", { class: "page" }, head, said, tabs, body);

  function open() {
    view?.closes.abort();
    const closes = new AbortController();
    signal.addEventListener("abort", () => closes.abort(), { signal: closes.signal });
    /** @type {Context} */
    const context = { ref, stack: () => stack, checked: () => checked, signal: closes.signal };
    const make = {
      graph: picture,
      resources: resourcesView,
      events: eventsView,
      outputs: outputsView,
      revisions: revisionsView,
      change: changeView,
    }[place.view];
    view = { is: make(context, place), closes };
    body.replaceChildren(view.is.element);
    if (stack) view.is.changed?.(stack);
  }

  function draw() {
    const link = (/** @type {string} */ key, /** @type {string} */ text) =>
      el("a", { href: toStack(ref, key), "aria-current": place.view === key ? "page" : null }, text);
    put(
      tabs,
      ...VIEWS.map(([key, text]) => link(key, text)),
      may("operator", ref.namespace) && stack?.status !== "deleted" ? link("change", "Change") : null,
    );
    const title = el(
      "h1",
      { tabindex: "-1" },
      ref.namespace === "default" ? null : name(`${ref.namespace}/`, "namespace"),
      name(ref.name),
    );
    if (!stack) return put(head, el("div", { class: "title" }, title));
    announce(stack);
    if (stack.status === "deleted") return put(head, el("div", { class: "title" }, title, badge("deleted")));
    put(
      head,
      el(
        "div",
        { class: "title" },
        title,
        badge(stack.status),
        stack.status !== "paused" && isPaused(stack) ? badge("paused") : null,
        stack.drifted > 0 ? badge("drifted", `${number(stack.drifted)} drifted`) : null,
        el("div", { class: "buttons", "data-key": "actions" }, ...actions(stack, check)),
      ),
      stack.description.trim()
        ? el("p", { class: "description", title: stack.description }, stack.description)
        : null,
      el("div", { class: "progress" }, bar(stack.counts), el("span", {}, inWords(stack.counts))),
      el("p", { class: "hint" }, ...lastChange(stack, newest)),
    );
  }

  /**
   * Only what is worth an interruption.
   * @param {Stack} now
   */
  function announce({ status, counts }) {
    const failed = status === "deleted" ? 0 : counts.failed;
    const text = `${ref.name} is ${plain(status)}${failed > 0 ? `, ${count(failed, "resource")} failed` : ""}`;
    if (text === announced) return;
    if (announced) said.textContent = text;
    announced = text;
    document.title = `${titleOf()} · Anneal`;
  }

  /** So that a tab in the background tells how it goes. */
  const titleOf = () =>
    `${stack?.status === "converging" ? "… " : stack?.status === "failed" ? "✕ " : ""}${ref.name}`;

  async function learnRevision() {
    let page_token = "";
    do {
      const page = await call("Stacks/History", { stack: ref, page_token }, signal);
      newest = page.revisions.at(-1) ?? newest;
      page_token = page.next_page_token;
    } while (page_token);
    draw();
  }

  async function check() {
    notice("All that the stack has made is looked at.");
    try {
      checked = /** @type {Checked} */ (
        await change("Stacks/Check", (request_id) => ({ ...ref, request_id }))
      );
      const { read, drifts, failures } = checked;
      const differ = drifts
        .map((it) => `${it.resource} ${it.vanished ? "is gone" : "differs"}`)
        .slice(0, 5)
        .join(", ");
      const failed =
        failures.length > 0
          ? ` ${count(failures.length, "resource")} could not be read: ${failures[0].resource}: ${failures[0].message}`
          : "";
      notice(
        `${count(read, "object")} looked at: ${differ || "all are as declared"}.${failed}`,
        drifts.length + failures.length > 0,
      );
      if (stack) view?.is.changed?.(stack);
    } catch (error) {
      notice(wordsOf(error), true);
    }
  }

  /** Somebody else may have done it while one looked. */
  async function tellGone() {
    view?.closes.abort();
    tabs.hidden = true;
    put(body, instead("This stack was deleted, and all that it had made."));
    const { entries } = await call(
      "Cluster/Audit",
      { namespace: ref.namespace, stack: ref.name, page_size: 10 },
      signal,
    );
    const last = /** @type {import("./types.js").AuditEntry[]} */ (entries).find(
      (it) => it.action === "delete",
    );
    if (!last) return;
    const how = [time(last.time_ms), last.by && " by ", name(last.by)];
    put(body, instead("This stack was deleted ", ...how, ", and all that it had made."));
  }

  /** @param {unknown} error */
  function lost(error) {
    isLost = true;
    const isGone = error instanceof CallError && error.code === Code.NOT_FOUND;
    if (isGone && stack) {
      stack = { ...stack, status: "deleted" };
      draw();
      return tellGone();
    }
    view?.closes.abort();
    tabs.hidden = true;
    body.replaceChildren(isGone ? instead("There is no stack of this name.") : refusal(error));
  }

  draw();
  open();
  watch(ref, signal, (told) => {
    const { event } = told;
    if (event && checked && event.index > checked.index)
      checked.drifts = checked.drifts.filter((it) => it.resource !== event.resource);
    if (event) view?.is.happened?.(event);
    if (!told.stack) return;
    stack = { ...told.stack, description: told.stack.description || (stack?.description ?? "") };
    draw();
    view?.is.changed?.(stack);
    if (stack.revision !== asked && stack.status !== "deleted") {
      asked = stack.revision;
      insist(signal, learnRevision).catch(() => {});
    }
  }).catch(lost);
  // What is told while a change goes on has no description.
  call("Stacks/Show", ref, signal).then(
    (/** @type {Stack} */ shown) => {
      stack = { ...(stack ?? shown), description: shown.description };
      draw();
    },
    () => {},
  );

  return {
    title: ref.name,
    element,
    /** @param {Place} next */
    move(next) {
      if (next.page !== "stack" || next.namespace !== ref.namespace || next.name !== ref.name) return null;
      // Made anew, the page finds out whether there is such a stack again.
      if (isLost) return null;
      const isSame = next.view === place.view && view?.is.move !== undefined;
      place = next;
      draw();
      if (isSame) view?.is.move?.(next);
      else {
        open();
        /** @type {HTMLElement | null} */ (tabs.querySelector("[aria-current]"))?.focus({
          preventScroll: true,
        });
      }
      return titleOf();
    },
  };
}

/**
 * In place of a stack that is not there.
 * @param {import("./dom.js").Child[]} words
 */
function instead(...words) {
  const all = el("a", { class: "button", href: "/ui/stacks" }, "All stacks");
  return el("div", { class: "empty" }, el("p", {}, ...words), all);
}

/**
 * @param {Stack} stack
 * @param {Revision | null} newest
 */
function lastChange(stack, newest) {
  const revision = `Revision ${stack.revision}`;
  if (!newest || newest.revision !== stack.revision) return [revision];
  const what =
    newest.change === "rollback"
      ? `put back to ${newest.rollback_to ? `revision ${newest.rollback_to}` : "nothing"},`
      : done(newest.change);
  return [
    revision,
    ` · ${what} `,
    time(newest.time_ms),
    ...(newest.by ? [" by ", name(newest.by, "by")] : []),
  ];
}
