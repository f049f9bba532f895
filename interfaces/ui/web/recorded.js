// Shows what revisions keep: their notes, their plans, and the changes of one resource.

import { call } from "./api.js";
import { changes } from "./changes.js";
import { el, render } from "./dom.js";
import { name, time } from "./format.js";
import { errorView } from "./notice.js";

/** @typedef {import("./types.js").Revision} Revision */
/** @typedef {{namespace: string, name: string}} Ref */

/** Number of digits that identify a commit. */
const COMMIT_DIGITS = 10;

/**
 * Fetches the retained revisions that `filter` selects, newest first.
 * @param {Ref} stack
 * @param {{resource?: string, revision?: number}} filter
 * @param {AbortSignal} signal
 * @returns {Promise<Revision[]>}
 */
export async function fetchRevisions(stack, filter, signal) {
  const revisions = [];
  let page_token = "";
  do {
    const page = await call("Stacks/History", { stack, page_token, ...filter }, signal);
    revisions.push(...page.revisions);
    page_token = page.next_page_token;
  } while (page_token);
  return revisions.reverse();
}

/** @param {Revision} revision */
export function noteView({ note }) {
  if (!note?.message && !note?.commit) return null;
  const title = `${note.commit} ${note.branch}`;
  const commit = note.commit ? el("code", { title }, note.commit.slice(0, COMMIT_DIGITS)) : null;
  return el("p", { class: "hint note" }, commit, " ", el("bdi", {}, note.message));
}

/** @param {import("./types.js").RecordedPlan} plan */
export function planView({ resources, omitted }) {
  if (resources.length === 0) return el("p", { class: "hint" }, "The plan changed no resource.");
  return changes(resources, resources.length + omitted);
}

/**
 * Lists the revisions that changed `resource`, with their authors and the old and new values.
 * @param {Ref} stack
 * @param {string} resource
 * @param {AbortSignal} signal
 */
export function resourceChanges(stack, resource, signal) {
  const element = el("div", { class: "resource-changes" });
  const row = (/** @type {Revision} */ it) =>
    el(
      "div",
      { "data-key": it.revision },
      el(
        "p",
        {},
        el("strong", {}, `Revision ${it.revision} `),
        time(it.time_ms),
        ...(it.by ? [" by ", name(it.by, "by")] : []),
      ),
      noteView(it),
      it.is_unfinished ? el("p", { class: "hint" }, "Not finished, so this change may not have been made.") : null,
      it.plan ? planView(it.plan) : null,
    );
  const none = el("p", { class: "hint" }, "No retained revision changed this resource.");
  const load = () =>
    fetchRevisions(stack, { resource }, signal).then(
      (revisions) => render(element, ...(revisions.length > 0 ? revisions.map(row) : [none])),
      (error) => signal.aborted || render(element, errorView(error)),
    );
  return { element, load };
}
