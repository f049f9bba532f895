// Live event list for a stack or a resource, newest first.

import { withAddresses } from "./address.js";
import { call } from "./api.js";
import { el, render } from "./dom.js";
import { clock, displayLabel, prose, resourceName } from "./format.js";
import { retry } from "./live.js";
import { errorView } from "./notice.js";
import { toResource } from "./route.js";

/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {{namespace: string, name: string}} Ref */

/**
 * Maps event kinds to the phase whose colour they are shown in.
 * @type {Record<string, string>}
 */
const PHASE_BY_KIND = {
  converged: "settled",
  created: "settled",
  updated: "settled",
  resolved: "settled",
  approved: "settled",
  taken_back: "settled",
  failed: "failed",
  stuck: "failed",
  halted: "failed",
  retrying: "on_hold",
  on_hold: "on_hold",
  approval_required: "on_hold",
  unknown: "on_hold",
  drifted: "on_hold",
  check_failing: "on_hold",
  deleting: "unwanted",
  deleted: "unwanted",
  instance_deleted: "unwanted",
  gone: "unwanted",
};

/** Number of events retained when the list is trimmed, which bounds the cost of leaving the page open. */
const MAX_EVENTS = 300;
/** Minimum interval between redraws. */
const REDRAW_INTERVAL_MS = 300;

/**
 * @param {Ref} stack
 * @param {string} resource resource to filter by; empty for all events
 * @param {AbortSignal} signal
 * @param {number} [page_size]
 */
export function history(stack, resource, signal, page_size = 100) {
  /** @type {StackEvent[]} */
  let events = [];
  let page_token = "";
  let isLoaded = false;
  /** Log index from which to reload the events that were trimmed. */
  let from_index = 0;
  let timer = 0;
  const eventKeys = new Set();
  const list = el("ol", { class: "events", "aria-label": "Events, newest first" });
  const loadMoreButton = el("button", { type: "button", click: () => load() }, "Load older events");
  const element = el("div", {}, list, loadMoreButton);

  function draw() {
    loadMoreButton.hidden = !page_token && !from_index;
    const empty = isLoaded && events.length === 0 ? el("li", { class: "none" }, "No events.") : null;
    render(list, empty, ...events.map((event) => row(stack, event, resource !== "")));
  }

  /** Drops the oldest events. The user can load them again. */
  function trim() {
    events = events.slice(0, MAX_EVENTS);
    page_token = "";
    from_index = events[events.length - 1]?.index ?? 0;
    eventKeys.clear();
    for (const event of events) eventKeys.add(keyOf(event));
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
    const earlier = /** @type {StackEvent[]} */ (page.events).filter((it) => !eventKeys.has(keyOf(it)));
    for (const event of earlier) eventKeys.add(keyOf(event));
    // The response may contain newer events than those streamed while the request was in flight.
    events = [...events, ...earlier].sort((a, b) => b.index - a.index || b.sequence - a.sequence);
    page_token = page.next_page_token;
    from_index = 0;
    isLoaded = true;
    draw();
  }

  draw();
  return {
    element,
    load: () => retry(signal, load).catch((error) => element.replaceChildren(errorView(error))),
    /** @param {StackEvent} event */
    add(event) {
      if ((resource && event.resource !== resource) || eventKeys.has(keyOf(event))) return;
      eventKeys.add(keyOf(event));
      events.unshift(event);
      if (events.length > 2 * MAX_EVENTS) trim();
      // Throttle redraws, because a large stack emits thousands of events per second.
      if (!timer) timer = window.setTimeout(() => ((timer = 0), draw()), REDRAW_INTERVAL_MS);
    },
  };
}

/** @param {StackEvent} event */
const keyOf = (event) => `${event.index}.${event.sequence}`;

/**
 * @param {Ref} stack
 * @param {StackEvent} event
 * @param {boolean} isSingleResource whether the list is for one resource, whose name is then omitted
 */
function row(stack, event, isSingleResource) {
  const subject =
    event.resource && !isSingleResource
      ? el("a", { href: toResource(stack, event.resource) }, resourceName(event.resource))
      : null;
  const text = event.code === "applied" && !event.arguments.remark ? "" : withAddresses(event.text);
  return el(
    "li",
    { "data-key": keyOf(event), class: `is-${PHASE_BY_KIND[event.kind] ?? "waiting"}` },
    clock(event.time_ms),
    el(
      "div",
      {},
      subject,
      " ",
      el("span", { class: "kind" }, displayLabel(event.kind)),
      text ? el("p", {}, prose(text)) : null,
    ),
  );
}
