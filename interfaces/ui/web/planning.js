// Requests a plan from the member, and submits exactly that plan.

import { CallError, mutate, stream } from "./api.js";
import { destruction } from "./changes.js";
import { withProgressNotice } from "./notice.js";
import { toReview } from "./route.js";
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

export const REVIEW_MESSAGE = "Nothing was applied yet. Another operator must approve this plan.";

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
 * If the namespace requires an approval, requests a review instead.
 * @param {Plan} plan
 * @returns {Promise<string | null>} the URL of the review, or `null` if the plan was applied
 */
export async function applyPlan({ request: { header, texts }, summary: { plan_id, base_revision } }) {
  const base = header.verb === "VERB_CREATE" ? {} : { base_revision };
  const messages = (/** @type {string} */ request_id) =>
    submission({ ...header, ...base, by: author(), request_id, plan_id }, texts);
  try {
    await withProgressNotice(mutate("Stacks/Submit", messages));
    return null;
  } catch (error) {
    if (!(error instanceof CallError && error.reason === "review_required")) throw error;
  }
  const parts = submission({}, texts).flatMap((it) => ("text" in it ? [it.text] : []));
  const request = (/** @type {string} */ request_id) => ({
    submission: { header: { ...header, ...base, request_id }, texts: parts },
  });
  const { review } = await withProgressNotice(mutate("Reviews/Create", request));
  return toReview(review);
}
