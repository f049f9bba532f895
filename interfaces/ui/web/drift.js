// Shows whether objects match their declaration, apart from the result of the last change, and finds the
// resources whose drift is reported but not repaired.

import { call } from "./api.js";
import { el } from "./dom.js";
import { count, number, time } from "./format.js";
import { badge, bar } from "./phases.js";
import { toStack } from "./route.js";

/** @typedef {import("./types.js").Resource} Resource */
/** @typedef {import("./types.js").Stack} Stack */

/** Maximum number of drifted resources listed beside the graph. The Resources tab lists all of them. */
const MAX_LISTED = 8;

/**
 * Returns whether a resource has drift and no pending change. A resource whose object is missing is on hold.
 * @param {Resource} resource
 */
export const hasDrifted = ({ phase, drifted, sync }) =>
  drifted && (phase === "settled" || (phase === "on_hold" && sync === "missing"));

/** @param {{sync: string}} subject a stack or a resource */
export const isOutOfSync = ({ sync }) => sync === "missing" || sync === "drifted";

/**
 * Returns the number of drifted objects that still exist. `drifted` also counts the missing ones.
 * @param {Stack} stack
 */
const changedCount = ({ drifted, missing }) => Math.max(0, drifted - missing);

/**
 * Renders the result of the last change, which is not green if the objects have drifted since.
 * @param {{sync: string}} subject a stack or a resource
 * @param {string} status the stack's status or the resource's phase
 * @param {string} [text] overrides the default label
 */
export function statusBadge(subject, status, text) {
  const element = badge(status, text);
  if (isOutOfSync(subject) && element.matches(".is-settled"))
    for (const it of [element, ...element.children]) it.classList.replace("is-settled", "is-outdated");
  return element;
}

/**
 * Renders a stack's sync status, with the numbers of missing and drifted objects.
 * @param {Stack} stack
 */
export function syncBadges(stack) {
  if (!isOutOfSync(stack)) return stack.sync ? [badge(stack.sync)] : [];
  return Object.entries({ missing: stack.missing, drifted: changedCount(stack) })
    .filter(([, objects]) => objects > 0)
    .map(([sync, objects]) => badge(sync, `${number(objects)} ${sync}`));
}

/** @param {Stack} stack */
export const stackBar = (stack) => bar(stack.counts, changedCount(stack));

/**
 * Renders the line of the stack page that gives the sync status and its cause.
 * @param {Stack} stack
 */
export function syncLine(stack) {
  if (!stack.sync) return null;
  const verified = stack.verified_ms > 0 ? [" Last checked ", time(stack.verified_ms), "."] : [];
  if (!isOutOfSync(stack))
    return el("p", { class: "hint sync" }, ...syncBadges(stack), " ", uncheckedReason(stack), ...verified);
  const changed = changedCount(stack);
  const findings = [
    stack.missing > 0 && count(stack.missing, "object no longer exists", "objects no longer exist"),
    changed > 0 && `${count(changed, "object has", "objects have")} drifted`,
  ];
  const lead = stack.status === "converged" ? "The last change succeeded, but " : "";
  const href = `${toStack(stack, "resources")}?phase=${stack.drifted > 0 ? "drifted" : "on_hold"}`;
  return el(
    "p",
    { class: "callout sync" },
    `${lead}${findings.filter(Boolean).join(" and ")}. `,
    el("a", { href }, "Show which"),
    ".",
    ...verified,
  );
}

/** @param {Stack} stack */
function uncheckedReason({ sync, status, unreadable, lacks_check_credentials }) {
  if (sync !== "not_checked") return "";
  if (lacks_check_credentials) return "Drift checks have no credentials.";
  if (unreadable > 0) return `Drift checks cannot read ${count(unreadable, "object")}.`;
  if (status !== "converged") return "Drift checks skip resources that have a change pending.";
  return "No drift check has finished yet.";
}

/**
 * @param {{namespace: string, name: string}} stack
 * @param {number} total number of drifted resources in the stack
 * @param {AbortSignal} signal
 * @returns {Promise<Resource[]>} the first few drifted resources
 */
export async function findDrifted(stack, total, signal) {
  if (total === 0) return [];
  const request = { stack, brief: true, drifted: true, page_size: Math.min(total, MAX_LISTED) };
  return (await call("Resources/List", request, signal)).resources.filter(hasDrifted);
}
