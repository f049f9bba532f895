// Explains why a stack or resource has not converged, with links to its blockers.

import { withAddresses } from "./address.js";
import { call, CallError, Code } from "./api.js";
import { el } from "./dom.js";
import { count, number, displayLabel, prose, resourceName } from "./format.js";
import { PHASE_DESCRIPTIONS, PHASES, icon, mostUrgentPhase } from "./phases.js";
import { toResource, toStack } from "./route.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {import("./types.js").Explanation} Explanation */
/** @typedef {import("./types.js").Phase} Phase */
/** @typedef {{namespace: string, name: string}} Ref */
/** @typedef {{name: string, phase: Phase, reason: string, others: string[]}} Step */

/** Maximum length of a chain of blockers. */
const MAX_CHAIN_LENGTH = 12;
/** Number of steps to list before skipping ahead to the root cause. */
const MAX_FULL_STEPS = 4;
/** Maximum number of resources to name per phase. */
const MAX_LISTED = 8;
/** Maximum number of blockers that the member returns for a resource. */
const MAX_BLOCKERS = 10;

/** Maximum number of resources to request individual explanations for. */
const MAX_EXTRA_REQUESTS = 3;

/**
 * Fetches a stack's explanation. The member examines only the first thousand resources and failures, so other
 * failed or on-hold resources are requested by name.
 * @param {Ref} stack
 * @param {Overview | null} overview
 * @param {AbortSignal} signal
 */
export async function explain(stack, overview, signal) {
  /** @type {Explanation} */
  const all = await call("Stacks/Explain", { stack }, signal);
  // The last reasons name the drifted resources that block nothing. `renderDrifted` lists those.
  const drift = all.reason_details.findIndex((it) => it.resource && !all.blockers.includes(it.resource));
  if (drift >= 0) all.reasons.length = all.reason_details.length = drift;
  const urgent = (overview?.notable ?? []).filter((it) => it.phase === "failed" || it.phase === "on_hold");
  for (const { name: resource } of urgent.slice(0, MAX_EXTRA_REQUESTS).reverse()) {
    if (all.blockers.includes(resource)) continue;
    const own = await explainResource(stack, resource, signal);
    if (!own) continue;
    const first = all.reasons.length - all.blockers.length;
    all.reasons.splice(first, 0, ...own.reasons.slice(0, 1));
    all.reason_details.splice(first, 0, ...own.reason_details.slice(0, 1));
    all.blockers.unshift(resource);
  }
  return all;
}

/**
 * @param {Ref} stack
 * @param {string} resource
 * @param {AbortSignal} signal
 * @returns {Promise<Explanation | null>} `null` if the resource no longer exists
 */
const explainResource = (stack, resource, signal) =>
  call("Stacks/Explain", { stack, resource }, signal).catch((error) => {
    if (error instanceof CallError && error.code === Code.NOT_FOUND) return null;
    throw error;
  });

/**
 * @param {Ref} stack
 * @param {import("./types.js").Resource[]} found
 * @param {number} total total number of drifted resources
 */
export function renderDrifted(stack, found, total) {
  const named = found.map((it) =>
    reasonItem(stack, [it.name], it.sync === "missing" ? "missing" : "drifted", it.reason),
  );
  const all = `${toStack(stack, "resources")}?phase=drifted`;
  return [
    named.length > 0 && el("ul", { class: "reasons" }, ...named),
    total > named.length &&
      el("p", { class: "others" }, el("a", { href: all }, `Show all ${number(total)} drifted resources`)),
  ];
}

/**
 * Renders a stack's blockers: stack-level reasons first, then individual resources.
 * @param {Stack} stack
 * @param {Explanation} explanation
 * @param {Overview | null} overview
 */
export function renderStackBlockers(stack, explanation, overview) {
  const phases = new Map((overview?.notable ?? []).map((it) => [it.name, it.phase]));
  // Resource-level reasons come last, in the same order as `blockers`.
  const first = explanation.reasons.length - explanation.blockers.length;
  const blockers = explanation.blockers
    .map((resource, at) => ({
      resource,
      phase: phases.get(resource) ?? (stack.status === "deleting" ? "unwanted" : "waiting"),
      reason: reasonText(explanation.reason_details[first + at]),
    }))
    .filter((it) => !overview || !isOnlyWaiting(overview, it.resource));
  // Omit stack-level reasons that only name or count the resources listed below.
  const listed = new Set(blockers.map((it) => it.resource));
  const isRedundant = (/** @type {import("./types.js").CodedMessage} */ part) => {
    const { names, more } = part.arguments;
    // The stack page lists held actions above the graph.
    if (part.code === "approvals_pending") return true;
    if (part.code !== "resources_failed" && part.code !== "resources_on_hold")
      return part.code === "resources_drifted";
    if (!names) return part.code === "resources_failed";
    return more === "0" && names.split(", ").every((it) => listed.has(it));
  };
  // Merge identical reasons. Members of a group usually fail in the same way and would crowd out the rest.
  /** @type {Map<string, typeof blockers>} */
  const groups = new Map();
  for (const it of blockers) {
    const key = `${it.phase} ${it.reason} ${countBlocked(overview, it.resource) > 0 ? it.resource : ""}`;
    groups.set(key, [...(groups.get(key) ?? []), it]);
  }
  const stackReasons = explanation.reasons
    .slice(0, first)
    .filter((_, at) => !explanation.reason_details[at].messages.every(isRedundant));
  const others = PHASES.filter((phase) => phase !== "settled" && stack.counts[phase] > 0).map((phase) => {
    const named = (overview?.notable ?? []).filter((it) => it.phase === phase && !listed.has(it.name));
    const remaining = stack.counts[phase] - blockers.filter((it) => it.phase === phase).length;
    return { phase, named, left: remaining };
  });
  return [
    ...stackReasons.map((reason) => el("p", { class: "callout" }, prose(withAddresses(reason)))),
    el(
      "ul",
      { class: "reasons" },
      ...[...groups.values()].map((all) => {
        const [{ resource, phase, reason }] = all;
        const names = all.map((it) => it.resource);
        return reasonItem(stack, names, phase, reason, countBlocked(overview, resource));
      }),
    ),
    ...others
      .filter((it) => it.left > 0)
      .map(({ phase, named, left: remaining }) =>
        el(
          "p",
          { class: "others", "data-key": phase },
          icon(phase),
          `${number(remaining)}${remaining < stack.counts[phase] ? " more" : ""} ${displayLabel(phase)} (${PHASE_DESCRIPTIONS[phase]}): `,
          ...links(
            stack,
            named.slice(0, MAX_LISTED).map((it) => it.name),
          ),
          ...(remaining > Math.min(MAX_LISTED, named.length)
            ? [" … ", el("a", { href: `${toStack(stack, "resources")}?phase=${phase}` }, "show all")]
            : []),
        ),
      ),
  ];
}

/**
 * @param {Ref} stack
 * @param {string[]} resources that have this reason
 * @param {Phase | "drifted" | "missing"} phase
 * @param {string} reason
 * @param {number} [blockedCount] number of resources that are blocked as a result
 */
function reasonItem(stack, resources, phase, reason, blockedCount = 0) {
  return el(
    "li",
    { "data-key": resources[0], class: `is-${phase}` },
    icon(phase),
    el(
      "div",
      {},
      ...links(stack, resources),
      " ",
      el("span", { class: "visually-hidden" }, displayLabel(phase)),
      el("p", {}, prose(withAddresses(reason))),
      blockedCount > 0
        ? el("p", { class: "hint" }, `Blocks ${count(blockedCount, "other resource")}.`)
        : null,
    ),
  );
}

/**
 * @param {Ref} stack
 * @param {string[]} resources
 */
const links = (stack, resources) =>
  resources.flatMap((it, at) => [at > 0 && ", ", el("a", { href: toResource(stack, it) }, resourceName(it))]);

/**
 * Returns whether a resource is only waiting for other resources in the graph.
 * @param {Overview} overview
 * @param {string} resource
 */
function isOnlyWaiting({ nodes, edges, notable }, resource) {
  const at = notable.find((it) => it.name === resource && it.phase === "waiting")?.node;
  return edges.some(({ from, to }) => from === at && mostUrgentPhase(nodes[to].counts) !== "settled");
}

/**
 * Counts the resources that are waiting for `resource`, directly or transitively.
 * @param {Overview | null} overview
 * @param {string} resource
 */
function countBlocked(overview, resource) {
  const { nodes, edges } = overview ?? { nodes: [], edges: [] };
  const start = nodes.findIndex((node) => !node.folded && node.name === resource);
  const found = new Set([start]);
  for (const at of found)
    for (const { from, to } of edges) if (to === at && nodes[from].counts.waiting > 0) found.add(from);
  return start < 0
    ? 0
    : [...found].reduce((sum, at) => sum + (at === start ? 0 : nodes[at].counts.waiting), 0);
}

/** @param {import("./types.js").Reason | undefined} reason */
const reasonText = (reason) => (reason?.messages ?? []).map((it) => it.text).join(": ");

/**
 * Follows the chain of blockers from a resource to the root cause.
 * @param {Ref} stack
 * @param {string} resource
 * @param {AbortSignal} signal
 * @returns {Promise<Step[]>}
 */
export async function blockerChain(stack, resource, signal) {
  /** @type {Step[]} */
  const steps = [];
  let next = resource;
  while (next && steps.length < MAX_CHAIN_LENGTH && !steps.some((step) => step.name === next)) {
    const explanation = await explainResource(stack, next, signal);
    if (!explanation) break;
    const [blocker = "", ...others] = explanation.blockers;
    const atLeast = explanation.blockers.length >= MAX_BLOCKERS ? "at least " : "";
    const rest = others.length > 0 ? ` and ${atLeast}${count(others.length, "other")}` : "";
    const reason =
      blocker && explanation.status === "waiting"
        ? `waiting for ${blocker}${rest}`
        : (explanation.reasons[0] ?? "");
    // Skip the middle of a long chain, and continue at the last blocker that the member found.
    const last = explanation.reason_details
      .slice(1)
      .filter((it) => !it.replaced_instance)
      .at(-1);
    const nextBlocker = (blocker && steps.length >= MAX_FULL_STEPS && last?.resource) || blocker;
    const through = nextBlocker === blocker ? "" : `, and indirectly for ${nextBlocker}`;
    steps.push({
      name: next,
      phase: /** @type {Phase} */ (explanation.status),
      reason: reason + through,
      others,
    });
    next = nextBlocker;
  }
  return steps;
}

/**
 * @param {Ref} stack
 * @param {Step[]} steps
 */
export function renderResourceBlockers(stack, steps) {
  const [own, ...below] = steps;
  if (!own || own.phase === "settled") return [];
  const others =
    own.others.length > 0
      ? el("p", { class: "others" }, "Also waiting for ", ...links(stack, own.others))
      : null;
  return [
    el("h3", {}, below.length > 0 ? "Blocked by" : own.phase === "in_flight" ? "In progress" : "Status"),
    el("p", { class: `blocker is-${own.phase}` }, prose(own.reason)),
    below.length > 0
      ? el(
          "ol",
          { class: "chain", "aria-label": "Chain of blockers, ending at the root cause" },
          ...below.map((step) => reasonItem(stack, [step.name], step.phase, step.reason)),
        )
      : null,
    others,
  ];
}
