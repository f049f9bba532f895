// The resource panel: status, blockers, desired and actual properties, log and events.

import { isReserved } from "./address.js";
import { call, CallError, Code } from "./api.js";
import { blockerChain, renderResourceBlockers } from "./blockers.js";
import { el, render } from "./dom.js";
import { hasDrifted } from "./drift.js";
import { history } from "./events.js";
import { name, number, parse, displayLabel, prose, secret, time, value, resourceName } from "./format.js";
import { poll } from "./live.js";
import { log } from "./log.js";
import { errorView } from "./notice.js";
import { badge, PHASE_DESCRIPTIONS } from "./phases.js";
import { resourceChanges } from "./recorded.js";
import { resourceActions } from "./resource_actions.js";
import { toResource, toStack } from "./route.js";
import { mayRequest } from "./session.js";

/** @typedef {import("./types.js").Resource} Resource */
/** @typedef {import("./types.js").Difference} Difference */
/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {{namespace: string, name: string}} Ref */

/** Interval between checks for whether the panel needs reloading. */
const TICK_MS = 200;
const ACTIVE_POLL_MS = 1000;
const SETTLED_POLL_MS = 5000;
/**
 * Number of dependencies or dependents listed before the rest are collapsed. A resource can have thousands.
 */
const MAX_LISTED = 12;

/**
 * @param {Omit<import("./stack.js").Context, "checked">} context
 * @param {string} resource
 * @param {() => Difference[]} differences results of the latest drift check
 */
export function resourcePanel({ ref: stack, stack: latest, signal }, resource, differences) {
  const canReplace = () => mayRequest(latest(), "apply_template");
  const top = el("div", {});
  const rest = el("div", {});
  const events = history(stack, resource, signal, 20);
  const recorded = resourceChanges(stack, resource, signal);
  const logView = log(stack, resource, signal);
  const element = el(
    "section",
    { class: "panel resource", "aria-labelledby": "resource" },
    el(
      "div",
      { class: "head" },
      el("h2", { id: "resource", tabindex: "-1" }, resourceName(resource)),
      el("a", { class: "close", href: toStack(stack), "aria-label": "Close resource panel" }, "×"),
    ),
    top,
    logView.element,
    rest,
    el("h3", {}, "Changes"),
    recorded.element,
    el("h3", {}, "Events"),
    events.element,
  );
  events.load();

  let dueAt = 0;
  let hasNewEvent = false;
  let isKnown = false;
  let previousInputs = "";
  let shownRevision = -1;

  async function refresh() {
    const request = { stack, name: resource, properties: true, desired: true };
    /** @type {Resource} */
    const details = await call("Resources/Show", request, signal);
    isKnown = true;
    if (details.phase === "in_flight") logView.wake();
    const steps = details.phase === "settled" ? [] : await blockerChain(stack, resource, signal);
    const checked = differences();
    render(
      top,
      ...renderSummary(details, checked.length > 0),
      ...renderResourceBlockers(stack, steps),
      resourceActions(stack, details, canReplace()),
    );
    render(rest, ...propertyTable(details, checked), ...dependencyLists(stack, details));
    return details.phase === "settled" ? SETTLED_POLL_MS : ACTIVE_POLL_MS;
  }

  /**
   * Handles a missing resource. Polling continues, because a later revision may declare the resource again.
   * @param {unknown} error
   */
  function handleNotFound(error) {
    if (!(error instanceof CallError && error.code === Code.NOT_FOUND)) throw error;
    const message = isKnown ? "This resource is no longer in the stack." : "Resource not found.";
    render(top, el("p", { class: "callout", role: "status" }, message));
    render(rest);
    return SETTLED_POLL_MS;
  }

  poll(signal, async () => {
    if (shownRevision !== (latest()?.revision ?? 0)) {
      shownRevision = latest()?.revision ?? 0;
      recorded.load();
    }
    const inputs = JSON.stringify([differences(), canReplace()]);
    if (!hasNewEvent && inputs === previousInputs && Date.now() < dueAt) return TICK_MS;
    [hasNewEvent, previousInputs, dueAt] = [false, inputs, 0];
    const delayMs = await refresh().catch(handleNotFound);
    dueAt = Date.now() + delayMs;
    return TICK_MS;
  }).catch((error) => {
    render(top, errorView(error));
    render(rest);
  });

  return {
    element,
    /** @param {StackEvent} event */
    add(event) {
      if (event.resource !== resource) return;
      hasNewEvent = true;
      logView.wake();
      events.add(event);
    },
  };
}

/**
 * @param {Resource} details
 * @param {boolean} isChecked whether a drift check supersedes the stored reason
 */
function renderSummary(details, isChecked) {
  const phaseLabel =
    details.action && details.phase === "in_flight"
      ? `in flight: ${details.action}`
      : displayLabel(details.phase);
  const fields = /** @type {[string, import("./dom.js").Child][]} */ ([
    ["Type", el("code", {}, details.type)],
    ["Physical ID", details.physical_id ? el("code", {}, el("bdi", {}, details.physical_id)) : null],
    ["Stateful", details.stateful ? "yes (destroying the object needs consent)" : null],
    ["Held action", details.held_action ? `${details.held_action} (needs approval)` : null],
    ["Created", time(details.created_ms)],
    ["Updated", time(details.updated_ms)],
    ["Attempts", details.attempts > 0 ? number(details.attempts) : null],
    ["Engine", details.engine ? `member ${details.engine}` : null],
    ["Host", details.host ? el("code", { class: "short", title: details.host }, details.host) : null],
  ]);
  const isDrifted = hasDrifted(details);
  const driftDescription = details.observed === "absent" ? "no longer exists" : "differs from its definition";
  return [
    el(
      "p",
      { class: "line" },
      isDrifted ? badge(details.sync || "drifted") : badge(details.phase, phaseLabel),
      el(
        "span",
        { class: "hint" },
        isDrifted ? `the object ${driftDescription}` : PHASE_DESCRIPTIONS[details.phase],
      ),
    ),
    details.description ? el("p", {}, details.description) : null,
    details.phase === "settled" && details.reason && !(isChecked && details.differences.length > 0)
      ? el("p", { class: "blocker is-on_hold" }, prose(details.reason))
      : null,
    el(
      "dl",
      { class: "facts" },
      ...fields.filter(([, it]) => it).flatMap(([term, it]) => [el("dt", {}, term), el("dd", {}, it)]),
    ),
    ...details.deposed.map((old) =>
      el(
        "p",
        { class: "callout", "data-key": `old ${old.instance}` },
        `The replaced instance still exists (${old.physical_id || `instance ${old.instance}`}): `,
        prose(old.reason),
      ),
    ),
  ];
}

/**
 * Renders a table of desired and actual property values.
 * @param {Resource} details
 * @param {Difference[]} checked results of a drift check started from this page
 */
function propertyTable(details, checked) {
  // Prefer the drift check's result, which is complete, but ignore it once the drift has been repaired.
  const differences = !hasDrifted(details) ? [] : checked.length > 0 ? checked : details.differences;
  const propertyOf = (/** @type {Difference} */ it) => it.path.split("/")[1];
  const isKnown = details.phase === "settled" && (!hasDrifted(details) || differences.length > 0);
  const isGone = hasDrifted(details) && details.observed === "absent";
  const placeholder = isGone ? "missing" : isKnown ? "no drift detected" : "unknown";
  /** @type {Record<string, unknown>} */
  const declared = details.properties_json ? parse(details.properties_json) : {};
  const found = new Map(details.attributes.map((it) => [it.name, it.json]));
  const secrets = new Set(details.attributes.filter((it) => it.sensitive).map((it) => it.name));
  const all = new Set([...differences.map(propertyOf), ...Object.keys(declared), ...found.keys()]);
  const names = [...all].filter((it) => !isReserved(it));
  if (names.length === 0) return [];
  const rows = (/** @type {string} */ property) => {
    const own = differences.filter((it) => propertyOf(it) === property);
    if (own.length > 0) return own.map(differenceRow);
    const actual = found.get(property);
    return el(
      "tr",
      { "data-key": property },
      el("th", { scope: "row" }, name(property)),
      el(
        "td",
        {},
        !(property in declared)
          ? absent("not declared")
          : declared[property] === null && details.phase === "waiting"
            ? absent("known after apply")
            : secret(JSON.stringify(declared[property]), false),
      ),
      el(
        "td",
        {},
        actual ? secret(actual, secrets.has(property)) : absent(placeholder),
        // Under the `report` drift policy, the stored attributes are not updated.
        actual && hasDrifted(details) ? absent(" (before drift)") : null,
      ),
    );
  };
  const head = ["Property", "Desired", "Actual"].map((it) => el("th", { scope: "col" }, it));
  return [
    el("h3", {}, "Desired and actual state"),
    el(
      "div",
      { class: "scrolls" },
      el(
        "table",
        { class: "sides" },
        el("thead", {}, el("tr", {}, ...head)),
        el("tbody", {}, ...names.flatMap(rows)),
      ),
    ),
    differences.length > 0 && checked.length === 0
      ? el(
          "p",
          { class: "hint" },
          "Values from when the drift was first detected. Use Check drift to refresh them.",
        )
      : null,
  ];
}

/** @param {string} text */
const absent = (text) => el("span", { class: "absent" }, text);

/** @param {Difference} difference */
const differenceRow = ({ path, desired, found }) =>
  el(
    "tr",
    { class: "differs", "data-key": path },
    el("th", { scope: "row" }, name(path.slice(1)), el("span", { class: "mark" }, "differs")),
    ...[desired, found].map((it) => el("td", {}, el("code", {}, value(it)))),
  );

/**
 * @param {Ref} stack
 * @param {Resource} details
 */
function dependencyLists(stack, details) {
  const list = (/** @type {string} */ title, /** @type {string[]} */ names) => {
    const link = (/** @type {string} */ it) =>
      el("li", {}, el("a", { href: toResource(stack, it) }, resourceName(it)));
    const rest = names.slice(MAX_LISTED);
    return names.length === 0
      ? []
      : [
          el("h3", {}, title, " ", el("span", { class: "many" }, number(names.length))),
          el("ul", { class: "names" }, ...names.slice(0, MAX_LISTED).map(link)),
          rest.length > 0
            ? el(
                "details",
                {},
                el("summary", {}, `${number(rest.length)} more`),
                el("ul", { class: "names" }, ...rest.slice(0, 1000).map(link)),
              )
            : null,
        ];
  };
  return [...list("Depends on", details.requires), ...list("Required by", details.required_by)];
}
