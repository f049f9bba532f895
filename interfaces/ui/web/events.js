// What has happened to a stack or one of its resources, the newest first, and what happens now.

import { call } from "./api.js";
import { el, put } from "./dom.js";
import { insist } from "./live.js";
import { refusal } from "./notice.js";
import { toResource } from "./route.js";
import { clock, name, plain } from "./words.js";

/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {{namespace: string, name: string}} Ref */

/**
 * Which of the kinds of events say how something went.
 * @type {Record<string, string>}
 */
const SIGNS = {
  converged: "settled",
  created: "settled",
  updated: "settled",
  resolved: "settled",
  taken_back: "settled",
  failed: "failed",
  stuck: "failed",
  halted: "failed",
  retrying: "on_hold",
  on_hold: "on_hold",
  unknown: "on_hold",
  drifted: "on_hold",
  deleting: "unwanted",
  deleted: "unwanted",
  instance_deleted: "unwanted",
  gone: "unwanted",
};

/** Kept while they come in, so that a long look costs no more than a short one. */
const KEPT = 300;
/** Between two times that the list is drawn. */
const PAUSE_MS = 300;

/**
 * @param {Ref} stack
 * @param {string} resource empty: all
 * @param {AbortSignal} signal
 * @param {number} [page_size]
 */
export function history(stack, resource, signal, page_size = 100) {
  /** @type {StackEvent[]} */
  let events = [];
  let page_token = "";
  let isKnown = false;
  /** Where the earlier ones begin that were left out. */
  let from_index = 0;
  let timer = 0;
  const known = new Set();
  const list = el("ol", { class: "events", "aria-label": "Events, the newest first" });
  const more = el("button", { type: "button", click: () => load() }, "Earlier ones");
  const element = el("div", {}, list, more);

  function draw() {
    more.hidden = !page_token && !from_index;
    const empty = isKnown && events.length === 0 ? el("li", { class: "none" }, "No events.") : null;
    put(list, empty, ...events.map((event) => row(stack, event, resource !== "")));
  }

  /** What is left out can be loaded again. */
  function forget() {
    events = events.slice(0, KEPT);
    page_token = "";
    from_index = events[events.length - 1]?.index ?? 0;
    known.clear();
    for (const event of events) known.add(keyOf(event));
  }

  async function load() {
    const request = {
      stack,
      resource,
      newest_first: true,
      page_size,
      ...(page_token ? { page_token } : { from_index }),
    };
    const page = await call("Events/List", request, signal);
    const earlier = /** @type {StackEvent[]} */ (page.events).filter((it) => !known.has(keyOf(it)));
    for (const event of earlier) known.add(keyOf(event));
    // The answer may have newer ones than were told while it was on its way.
    events = [...events, ...earlier].sort((a, b) => b.index - a.index || b.sequence - a.sequence);
    page_token = page.next_page_token;
    from_index = 0;
    isKnown = true;
    draw();
  }

  draw();
  return {
    element,
    load: () => insist(signal, load).catch((error) => element.replaceChildren(refusal(error))),
    /** @param {StackEvent} event */
    add(event) {
      if ((resource && event.resource !== resource) || known.has(keyOf(event))) return;
      known.add(keyOf(event));
      events.unshift(event);
      if (events.length > 2 * KEPT) forget();
      // A large stack tells of thousands in a second.
      if (!timer) timer = window.setTimeout(() => ((timer = 0), draw()), PAUSE_MS);
    },
  };
}

/** @param {StackEvent} event */
const keyOf = (event) => `${event.index}.${event.sequence}`;

/**
 * @param {Ref} stack
 * @param {StackEvent} event
 * @param {boolean} isOwn of the resource that is shown anyway
 */
function row(stack, event, isOwn) {
  const subject =
    event.resource && !isOwn
      ? el("a", { href: toResource(stack, event.resource) }, name(event.resource))
      : null;
  const text = event.code === "applied" && !event.arguments.remark ? "" : event.text;
  return el(
    "li",
    { "data-key": keyOf(event), class: `is-${SIGNS[event.kind] ?? "waiting"}` },
    clock(event.time_ms),
    el(
      "div",
      {},
      subject,
      " ",
      el("span", { class: "kind" }, plain(event.kind)),
      text ? el("p", {}, text) : null,
    ),
  );
}
