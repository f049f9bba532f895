// One resource: why it is where it is, what was declared beside what was found, its log and its history.

import { call, CallError, Code } from "./api.js";
import { el, put } from "./dom.js";
import { hasDrifted } from "./drift.js";
import { history } from "./events.js";
import { repeat } from "./live.js";
import { log } from "./log.js";
import { refusal } from "./notice.js";
import { badge, MEANING } from "./phases.js";
import { resourceActions } from "./resource_actions.js";
import { toResource, toStack } from "./route.js";
import { name, number, parse, plain, secret, time, value } from "./words.js";
import { chain, whyResource } from "./why.js";

/** @typedef {import("./types.js").Resource} Resource */
/** @typedef {import("./types.js").Difference} Difference */
/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {{namespace: string, name: string}} Ref */

/** Between two looks at whether something has happened to it. */
const PAUSE_MS = 200;
const MOVING_PAUSE_MS = 1000;
const SETTLED_PAUSE_MS = 5000;
/** Neighbours that are named at once; a hub has thousands. */
const NAMED = 12;

/**
 * @param {Ref} stack
 * @param {string} resource
 * @param {() => Difference[]} differences that the last look has found
 * @param {AbortSignal} signal
 */
export function resourcePanel(stack, resource, differences, signal) {
  const top = el("div", {});
  const rest = el("div", {});
  const events = history(stack, resource, signal, 20);
  const printed = log(stack, resource, signal);
  const element = el(
    "section",
    { class: "panel resource", "aria-labelledby": "resource" },
    el(
      "div",
      { class: "head" },
      el("h2", { id: "resource", tabindex: "-1" }, name(resource)),
      el("a", { class: "close", href: toStack(stack), "aria-label": "Close the resource" }, "×"),
    ),
    top,
    printed.element,
    rest,
    el("h3", {}, "History"),
    events.element,
  );
  events.load();

  let dueAt = 0;
  let hasHappened = false;
  let isKnown = false;
  let foundBefore = "";

  async function look() {
    const request = { stack, name: resource, properties: true, desired: true };
    /** @type {Resource} */
    const shown = await call("Resources/Show", request, signal);
    isKnown = true;
    if (shown.phase === "in_flight") printed.wake();
    const steps = shown.phase === "settled" ? [] : await chain(stack, resource, signal);
    const checked = differences();
    put(top, ...about(shown, checked.length > 0), ...whyResource(stack, steps), resourceActions(stack, shown));
    put(rest, ...sides(shown, checked), ...neighbours(stack, shown));
    return shown.phase === "settled" ? SETTLED_PAUSE_MS : MOVING_PAUSE_MS;
  }

  /**
   * A later revision may declare it again.
   * @param {unknown} error
   */
  function gone(error) {
    if (!(error instanceof CallError && error.code === Code.NOT_FOUND)) throw error;
    const words = `The stack has no such resource${isKnown ? " any more" : ""}.`;
    put(top, el("p", { class: "whole", role: "status" }, words));
    put(rest);
    return SETTLED_PAUSE_MS;
  }

  repeat(signal, async () => {
    const found = JSON.stringify(differences());
    if (!hasHappened && found === foundBefore && Date.now() < dueAt) return PAUSE_MS;
    [hasHappened, foundBefore, dueAt] = [false, found, 0];
    const pause = await look().catch(gone);
    dueAt = Date.now() + pause;
    return PAUSE_MS;
  }).catch((error) => {
    put(top, refusal(error));
    put(rest);
  });

  return {
    element,
    /** @param {StackEvent} event */
    add(event) {
      if (event.resource !== resource) return;
      hasHappened = true;
      printed.wake();
      events.add(event);
    },
  };
}

/**
 * @param {Resource} shown
 * @param {boolean} isChecked a look has found more than its reason knows
 */
function about(shown, isChecked) {
  const does =
    shown.action && shown.phase === "in_flight" ? `in flight: ${shown.action}` : plain(shown.phase);
  const facts = /** @type {[string, import("./dom.js").Child][]} */ ([
    ["Type", el("code", {}, shown.type)],
    ["Known as", shown.physical_id ? el("code", {}, el("bdi", {}, shown.physical_id)) : null],
    ["Made", time(shown.created_ms)],
    ["Changed", time(shown.updated_ms)],
    ["Attempts", shown.attempts > 0 ? number(shown.attempts) : null],
    ["Done by", shown.engine ? `member ${shown.engine}` : null],
    ["Host", shown.host ? el("code", { class: "short", title: shown.host }, shown.host) : null],
  ]);
  const isOther = hasDrifted(shown);
  const how = shown.observed === "absent" ? "is gone" : "differs";
  return [
    el(
      "p",
      { class: "line" },
      isOther ? badge("drifted") : badge(shown.phase, does),
      el(
        "span",
        { class: "hint" },
        isOther ? `it was made as declared, and ${how} now` : MEANING[shown.phase],
      ),
    ),
    shown.description ? el("p", {}, shown.description) : null,
    shown.phase === "settled" && shown.reason && !(isChecked && shown.differences.length > 0)
      ? el("p", { class: "why is-on_hold" }, shown.reason)
      : null,
    el(
      "dl",
      { class: "facts" },
      ...facts.filter(([, it]) => it).flatMap(([term, it]) => [el("dt", {}, term), el("dd", {}, it)]),
    ),
    ...shown.deposed.map((old) =>
      el(
        "p",
        { class: "whole", "data-key": `old ${old.instance}` },
        `What it replaces is still there (${old.physical_id || `instance ${old.instance}`}): ${old.reason}`,
      ),
    ),
  ];
}

/**
 * What was declared and what there is, side by side.
 * @param {Resource} shown
 * @param {Difference[]} checked what a look has found that was asked for on this page
 */
function sides(shown, checked) {
  // The reason has the first difference only, and what was checked may be healed by now.
  const differences = !hasDrifted(shown) ? [] : checked.length > 0 ? checked : shown.differences;
  const propertyOf = (/** @type {Difference} */ it) => it.path.split("/")[1];
  const isKnown = shown.phase === "settled" && (!hasDrifted(shown) || differences.length > 0);
  const isGone = hasDrifted(shown) && shown.observed === "absent";
  const unseen = isGone ? "gone" : isKnown ? "no difference seen" : "not known";
  /** @type {Record<string, unknown>} */
  const declared = shown.properties_json ? parse(shown.properties_json) : {};
  const found = new Map(shown.attributes.map((it) => [it.name, it.json]));
  const secrets = new Set(shown.attributes.filter((it) => it.sensitive).map((it) => it.name));
  const names = [...new Set([...differences.map(propertyOf), ...Object.keys(declared), ...found.keys()])];
  if (names.length === 0) return [];
  const rows = (/** @type {string} */ property) => {
    const own = differences.filter((it) => propertyOf(it) === property);
    if (own.length > 0) return own.map(differing);
    const is = found.get(property);
    return el(
      "tr",
      { "data-key": property },
      el("th", { scope: "row" }, name(property)),
      el(
        "td",
        {},
        !(property in declared)
          ? absent("not declared")
          : declared[property] === null && shown.phase === "waiting"
            ? absent("not known yet")
            : secret(JSON.stringify(declared[property]), false),
      ),
      el(
        "td",
        {},
        is ? secret(is, secrets.has(property)) : absent(unseen),
        // Drift that is only reported leaves the attributes as they were.
        is && hasDrifted(shown) ? absent(" before it drifted") : null,
      ),
    );
  };
  const head = ["Property", "Declared", "Found"].map((it) => el("th", { scope: "col" }, it));
  return [
    el("h3", {}, "Declared and found"),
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
      ? el("p", { class: "hint" }, "As it was when it was first seen to differ. Check looks again.")
      : null,
  ];
}

/** @param {string} why */
const absent = (why) => el("span", { class: "absent" }, why);

/** @param {Difference} difference */
const differing = ({ path, desired, found }) =>
  el(
    "tr",
    { class: "differs", "data-key": path },
    el("th", { scope: "row" }, name(path.slice(1)), el("span", { class: "mark" }, "differs")),
    ...[desired, found].map((it) => el("td", {}, el("code", {}, value(it)))),
  );

/**
 * @param {Ref} stack
 * @param {Resource} shown
 */
function neighbours(stack, shown) {
  const list = (/** @type {string} */ title, /** @type {string[]} */ names) => {
    const link = (/** @type {string} */ it) =>
      el("li", {}, el("a", { href: toResource(stack, it) }, name(it)));
    const rest = names.slice(NAMED);
    return names.length === 0
      ? []
      : [
          el("h3", {}, title, " ", el("span", { class: "many" }, number(names.length))),
          el("ul", { class: "names" }, ...names.slice(0, NAMED).map(link)),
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
  return [...list("Requires", shown.requires), ...list("Required by", shown.required_by)];
}
