// Why something is not further than it is, with a way to whatever holds it up.

import { call, CallError, Code } from "./api.js";
import { el } from "./dom.js";
import { MEANING, PHASES, sign, worst } from "./phases.js";
import { toResource, toStack } from "./route.js";
import { count, name, number, plain } from "./words.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {import("./types.js").Explanation} Explanation */
/** @typedef {import("./types.js").Phase} Phase */
/** @typedef {{namespace: string, name: string}} Ref */
/** @typedef {{name: string, phase: Phase, why: string, others: string[]}} Step */

/** Steps to what is behind it all. */
const DEPTH = 12;
/** So many of them are told one by one. */
const UNABRIDGED = 4;
/** Of one phase that are named at once. */
const NAMED = 8;
/** The member names no more of what a resource waits for. */
const BLOCKERS = 10;

/** Resources that are asked about one by one. */
const ASKED = 3;

/**
 * The member explains a stack by its first thousand resources and failures. What needs somebody among the others is asked about by name.
 * @param {Ref} stack
 * @param {Overview | null} overview
 * @param {AbortSignal} signal
 */
export async function explain(stack, overview, signal) {
  /** @type {Explanation} */
  const all = await call("Stacks/Explain", { stack }, signal);
  const urgent = (overview?.notable ?? []).filter((it) => it.phase === "failed" || it.phase === "on_hold");
  for (const { name: resource } of urgent.slice(0, ASKED).reverse()) {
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
 * @returns {Promise<Explanation | null>} nothing, if it has gone since it was named
 */
const explainResource = (stack, resource, signal) =>
  call("Stacks/Explain", { stack, resource }, signal).catch((error) => {
    if (error instanceof CallError && error.code === Code.NOT_FOUND) return null;
    throw error;
  });

/**
 * @param {Ref} stack
 * @param {import("./types.js").Resource[]} found
 * @param {number} many have drifted
 */
export function whyDrifted(stack, found, many) {
  const named = found.map((it) => reasonOf(stack, [it.name], "drifted", it.reason));
  const all = `${toStack(stack, "resources")}?phase=drifted`;
  return [
    named.length > 0 && el("ul", { class: "reasons" }, ...named),
    many > named.length &&
      el("p", { class: "others" }, el("a", { href: all }, `All ${number(many)} that have drifted`)),
  ];
}

/**
 * What holds a stack up: first in words, then by name.
 * @param {Stack} stack
 * @param {Explanation} explained
 * @param {Overview | null} overview
 */
export function whyStack(stack, explained, overview) {
  const phases = new Map((overview?.notable ?? []).map((it) => [it.name, it.phase]));
  // Reasons about resources come last, one for each that is named.
  const first = explained.reasons.length - explained.blockers.length;
  const told = explained.blockers
    .map((resource, at) => ({
      resource,
      phase: phases.get(resource) ?? (stack.status === "deleting" ? "unwanted" : "waiting"),
      why: withoutName(explained.reason_details[first + at]),
    }))
    .filter((it) => !overview || !follows(overview, it.resource));
  // What only names or counts those that follow says nothing more.
  const isTold = new Set(told.map((it) => it.resource));
  const isNamed = (/** @type {import("./types.js").CodedMessage} */ part) => {
    const { names, more } = part.arguments;
    if (part.code !== "resources_failed" && part.code !== "resources_on_hold")
      return part.code === "resources_drifted";
    if (!names) return part.code === "resources_failed";
    return more === "0" && names.split(", ").every((it) => isTold.has(it));
  };
  // The members of a group mostly fail alike, and would push everything else out of sight.
  /** @type {Map<string, typeof told>} */
  const alike = new Map();
  for (const it of told) {
    const key = `${it.phase} ${it.why} ${heldUp(overview, it.resource) > 0 ? it.resource : ""}`;
    alike.set(key, [...(alike.get(key) ?? []), it]);
  }
  const whole = explained.reasons
    .slice(0, first)
    .filter((_, at) => !explained.reason_details[at].messages.every(isNamed));
  const others = PHASES.filter((phase) => phase !== "settled" && stack.counts[phase] > 0).map((phase) => {
    const named = (overview?.notable ?? []).filter((it) => it.phase === phase && !isTold.has(it.name));
    const left = stack.counts[phase] - told.filter((it) => it.phase === phase).length;
    return { phase, named, left };
  });
  return [
    ...whole.map((reason) => el("p", { class: "whole" }, reason)),
    el(
      "ul",
      { class: "reasons" },
      ...[...alike.values()].map((all) => {
        const [{ resource, phase, why }] = all;
        const names = all.map((it) => it.resource);
        return reasonOf(stack, names, phase, why, heldUp(overview, resource));
      }),
    ),
    ...others
      .filter((it) => it.left > 0)
      .map(({ phase, named, left }) =>
        el(
          "p",
          { class: "others", "data-key": phase },
          sign(phase),
          `${number(left)}${left < stack.counts[phase] ? " more" : ""} ${plain(phase)} (${MEANING[phase]}): `,
          ...links(
            stack,
            named.slice(0, NAMED).map((it) => it.name),
          ),
          ...(left > Math.min(NAMED, named.length)
            ? [" … ", el("a", { href: `${toStack(stack, "resources")}?phase=${phase}` }, "show all")]
            : []),
        ),
      ),
  ];
}

/**
 * @param {Ref} stack
 * @param {string[]} resources that have this reason
 * @param {Phase | "drifted"} phase
 * @param {string} why
 * @param {number} [holds] how many others wait for it
 */
function reasonOf(stack, resources, phase, why, holds = 0) {
  return el(
    "li",
    { "data-key": resources[0], class: `is-${phase}` },
    sign(phase),
    el(
      "div",
      {},
      ...links(stack, resources),
      " ",
      el("span", { class: "unseen" }, plain(phase)),
      el("p", {}, why),
      holds > 0
        ? el("p", { class: "hint" }, `${count(holds, "other")} wait${holds === 1 ? "s" : ""} for it.`)
        : null,
    ),
  );
}

/**
 * @param {Ref} stack
 * @param {string[]} resources
 */
const links = (stack, resources) =>
  resources.flatMap((it, at) => [at > 0 && ", ", el("a", { href: toResource(stack, it) }, name(it))]);

/**
 * Whether a resource merely waits for others that the graph shows.
 * @param {Overview} overview
 * @param {string} resource
 */
function follows({ nodes, edges, notable }, resource) {
  const at = notable.find((it) => it.name === resource && it.phase === "waiting")?.node;
  return edges.some(({ from, to }) => from === at && worst(nodes[to].counts) !== "settled");
}

/**
 * What waits for a resource, or for what waits for it.
 * @param {Overview | null} overview
 * @param {string} resource
 */
function heldUp(overview, resource) {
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
const withoutName = (reason) => (reason?.messages ?? []).map((it) => it.text).join(": ");

/**
 * From a resource to what it waits for, and on to what that waits for, as far as it goes.
 * @param {Ref} stack
 * @param {string} resource
 * @param {AbortSignal} signal
 * @returns {Promise<Step[]>}
 */
export async function chain(stack, resource, signal) {
  /** @type {Step[]} */
  const steps = [];
  let next = resource;
  while (next && steps.length < DEPTH && !steps.some((step) => step.name === next)) {
    const told = await explainResource(stack, next, signal);
    if (!told) break;
    const [blocker = "", ...others] = told.blockers;
    const atLeast = told.blockers.length >= BLOCKERS ? "at least " : "";
    const rest = others.length > 0 ? ` and ${atLeast}${count(others.length, "other")}` : "";
    const why =
      blocker && told.status === "waiting" ? `waits for ${blocker}${rest}` : (told.reasons[0] ?? "");
    // Of a long way the middle is left out, not the cause: the member has followed it further.
    const last = told.reason_details
      .slice(1)
      .filter((it) => !it.replaced_instance)
      .at(-1);
    const far = (blocker && steps.length >= UNABRIDGED && last?.resource) || blocker;
    const through = far === blocker ? "" : `, and through others for ${far}`;
    steps.push({ name: next, phase: /** @type {Phase} */ (told.status), why: why + through, others });
    next = far;
  }
  return steps;
}

/**
 * @param {Ref} stack
 * @param {Step[]} steps
 */
export function whyResource(stack, steps) {
  const [own, ...below] = steps;
  if (!own || own.phase === "settled") return [];
  const others =
    own.others.length > 0
      ? el("p", { class: "others" }, "It also waits for ", ...links(stack, own.others))
      : null;
  return [
    el(
      "h3",
      {},
      below.length > 0
        ? "Why it waits"
        : own.phase === "in_flight"
          ? "What happens"
          : "Why it is not further",
    ),
    el("p", { class: `why is-${own.phase}` }, own.why),
    below.length > 0
      ? el(
          "ol",
          { class: "chain", "aria-label": "What it waits for, down to the cause" },
          ...below.map((step) => reasonOf(stack, [step.name], step.phase, step.why)),
        )
      : null,
    others,
  ];
}
