// Requests a plan from the member, and submits exactly that plan.

import { CallError, mutate, stream } from "./api.js";
import { destruction } from "./changes.js";
import { withProgressNotice } from "./notice.js";
import { author } from "./session.js";
import { submission } from "./submission.js";

/** @typedef {import("./types.js").PreviewSummary} PreviewSummary */
/** @typedef {import("./types.js").PreviewResource} PreviewResource */
/**
 * A change to plan: the header and documents of a submission.
 * @typedef {object} PlanRequest
 * @property {{namespace: string, name: string, verb: string} & Record<string, unknown>} header
 * @property {import("./submission.js").Text[]} texts
 */
/**
 * @typedef {object} Plan
 * @property {PlanRequest} request
 * @property {PreviewSummary} summary
 * @property {PreviewResource[]} items the resources to display
 * @property {number} total number of affected resources, including those omitted from `items`
 * @property {number} destructive number of resources that may lose an object
 * @property {number} stateful number of resources that may lose a stateful object
 */

/**
 * Maximum number of resources to keep per level of risk. The limits are separate, so that harmless changes
 * cannot crowd out destructive changes.
 */
const MAX_ITEMS_PER_RISK = 500;

export const STALE_MESSAGE =
  "Nothing was applied, because the stack changed after the plan was made. Review the new plan.";

/**
 * Returns whether `error` rejects a plan that no longer matches the stack.
 * @param {unknown} error
 */
export const isStale = (error) =>
  error instanceof CallError && ["plan_stale", "base_moved"].includes(error.reason);

/**
 * Returns a copy of `request` that reads every object before planning.
 * @param {PlanRequest} request
 * @returns {PlanRequest}
 */
export const withRefresh = ({ header, texts }) => ({ header: { ...header, refresh: true }, texts });

/**
 * @param {PlanRequest} request
 * @param {AbortSignal} signal
 * @returns {Promise<Plan>}
 */
export async function fetchPlan(request, signal) {
  /** @type {PreviewSummary | null} */
  let summary = null;
  /** @type {PreviewResource[]} */
  const items = [];
  const counts = { stateful: 0, stateless: 0, harmless: 0 };
  const messages = submission({ ...request.header, by: author() }, request.texts);
  for await (const message of stream("Stacks/Preview", messages, signal)) {
    summary ??= message.summary;
    /** @type {PreviewResource | undefined} */
    const item = message.resource;
    if (!item || (item.action === "unchanged" && !item.drifted && !destruction(item))) continue;
    const risk = !destruction(item) ? "harmless" : item.stateful ? "stateful" : "stateless";
    if (++counts[risk] <= MAX_ITEMS_PER_RISK) items.push(item);
  }
  if (!summary) throw new Error("the member returned an empty plan");
  const destructive = counts.stateful + counts.stateless;
  const total = destructive + counts.harmless;
  return { request, summary, items, total, destructive, stateful: counts.stateful };
}

/**
 * Submits the request of `plan`. The member rejects the submission if the plan is stale.
 * @param {Plan} plan
 */
export async function applyPlan({ request: { header, texts }, summary: { plan_id, base_revision } }) {
  const base = header.verb === "VERB_CREATE" ? {} : { base_revision };
  const messages = (/** @type {string} */ request_id) =>
    submission({ ...header, ...base, by: author(), request_id, plan_id }, texts);
  await withProgressNotice(mutate("Stacks/Submit", messages));
}
