// The open reviews of all visible stacks, shared by the header, the stack list and the stack page.

import { call } from "./api.js";
import { count } from "./format.js";
import { badge } from "./phases.js";

/** @typedef {import("./types.js").Review} Review */
/** @typedef {{namespace: string, name: string}} Ref */

/** @type {Review[]} */
let open = [];
const updates = new EventTarget();

export const reviewState = (/** @type {Review} */ it) => it.state.replace("REVIEW_STATE_", "").toLowerCase();
export const isOpen = (/** @type {Review} */ it) => ["pending", "approved", "applying"].includes(reviewState(it));

/**
 * Fetches the open and the recently closed reviews, and notifies the listeners of any change.
 * @param {AbortSignal} [signal]
 */
export async function fetchReviews(signal) {
  /** @type {{reviews: Review[]}} */
  const { reviews } = await call("Reviews/List", { all_namespaces: true }, signal);
  const before = JSON.stringify(open);
  open = reviews.filter(isOpen);
  if (JSON.stringify(open) !== before) updates.dispatchEvent(new Event("change"));
  return reviews;
}

/**
 * Calls `listener` whenever the open reviews change.
 * @param {() => void} listener
 * @param {AbortSignal} [signal]
 */
export const onReviews = (listener, signal) => updates.addEventListener("change", listener, { signal });

/** @param {Ref} [stack] by default, all stacks */
export const openReviews = (stack) =>
  stack ? open.filter((it) => it.stack === stack.name && it.namespace === stack.namespace) : open;

/** @param {Ref} stack */
export function reviewBadge(stack) {
  const { length } = openReviews(stack);
  return length > 0 ? badge("on_hold", count(length, "open review")) : null;
}
