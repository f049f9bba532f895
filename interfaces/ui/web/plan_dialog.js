// Dialogs that plan and apply a change without a new template: deletion, rollback, replacement, and
// reapplying the stored template.

import { confirmDialog } from "./dialog.js";
import { el, render } from "./dom.js";
import { prose } from "./format.js";
import { errorView, notice } from "./notice.js";
import { renderPlan } from "./plan.js";
import { applyPlan, fetchPlan, isStale, REVIEW_MESSAGE, STALE_MESSAGE, withRefresh } from "./planning.js";
import { headline } from "./problems.js";
import { navigate, toStack } from "./route.js";

/** @typedef {{namespace: string, name: string}} Ref */
/** @typedef {import("./planning.js").PlanRequest} PlanRequest */

const STORED_TEMPLATE = { verb: "VERB_UPDATE", keep_absent: true };

/** @param {Ref} stack */
export const planStoredTemplate = (stack) =>
  planDialog(stack, STORED_TEMPLATE, {
    title: `Plan for ${stack.name}`,
    intro: "Compares the stack's objects with the stored template.",
    verb: "Apply plan",
    success: "Plan submitted. Applying changes.",
  });

/**
 * @param {Ref} stack
 * @param {string} resource
 */
export const planReplacement = (stack, resource) =>
  planDialog(
    stack,
    { ...STORED_TEMPLATE, replace: [resource] },
    {
      title: `Replace ${resource}?`,
      intro: "The object is replaced even though its definition is unchanged.",
      verb: "Replace",
      success: `Replacing ${resource}.`,
    },
  );

/**
 * @param {Ref} stack
 * @param {number} revision 0 for the initial empty stack
 */
export function planRollback(stack, revision) {
  const target = revision > 0 ? `revision ${revision}` : "an empty stack";
  planDialog(
    stack,
    { verb: "VERB_ROLLBACK", to_revision: revision },
    {
      title: `Roll back ${stack.name} to ${target}?`,
      intro: "The rollback creates a new revision with the earlier definition.",
      verb: "Roll back",
      success: `Rolling back ${stack.name} to ${target}.`,
      // Rolling back to the empty stack deletes every resource, so confirm it like a deletion.
      type: revision > 0 ? undefined : stack.name,
    },
  );
}

/** @param {Ref} stack */
export const planDeletion = (stack) =>
  planDialog(
    stack,
    { verb: "VERB_DELETE" },
    {
      title: `Delete ${stack.name}?`,
      intro: "This deletes the stack and its resources. Deletion cannot be undone.",
      verb: "Delete stack",
      success: "Deletion started.",
      type: stack.name,
    },
  );

/**
 * Shows the plan for a submission without documents. The confirm button applies the displayed plan, and is
 * disabled while no plan is displayed.
 * @param {Ref} stack
 * @param {{verb: string} & Record<string, unknown>} fields the header's fields, except for the stack's name
 * @param {{title: string, intro: string, verb: string, success: string, type?: string}} labels
 */
function planDialog({ namespace, name }, fields, { title, intro, verb, success, type }) {
  /** @type {import("./planning.js").Plan | null} */
  let plan = null;
  const content = el("div", { class: "plan", tabindex: "-1" });
  const dialog = confirmDialog({ title, body: [el("p", {}, intro), content], verb, type, isWide: true, act });

  /**
   * @param {PlanRequest} request
   * @returns {Promise<void>}
   */
  async function load(request) {
    plan = null;
    dialog.update({ isEnabled: false, isDestructive: type !== undefined });
    // The focused element may be about to be removed, and the focus must stay inside the dialog.
    if (content.contains(document.activeElement)) content.focus();
    render(content, el("p", { class: "hint" }, "Planning…"));
    try {
      plan = await fetchPlan(request, dialog.signal);
    } catch (error) {
      const retry = el("button", { type: "button", click: () => load(request) }, "Plan again");
      return render(content, errorView(error), retry);
    }
    const warnings = plan.summary.warnings.map((it) => el("p", { class: "problem" }, "Warning: ", prose(headline(it))));
    render(content, ...warnings, ...renderPlan(plan, () => load(withRefresh(request))));
    dialog.update({
      isEnabled: plan.summary.has_changes || fields.verb !== STORED_TEMPLATE.verb,
      isDestructive: type !== undefined || plan.destructive > 0,
    });
  }

  async function act() {
    if (!plan) return;
    const { request } = plan;
    let review;
    try {
      review = await applyPlan(plan);
    } catch (error) {
      if (!isStale(error)) throw error;
      await load(request);
      throw new Error(STALE_MESSAGE);
    }
    notice(review ? REVIEW_MESSAGE : success);
    if (!dialog.signal.aborted) navigate(review ?? toStack({ namespace, name }));
  }

  load({ header: { namespace, name, ...fields }, texts: [] });
}
