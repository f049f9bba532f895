// Stack-level action buttons, filtered by the stack's status and the user's role.

import { call, mutate } from "./api.js";
import { confirmDialog } from "./dialog.js";
import { el } from "./dom.js";
import { notice, perform } from "./notice.js";
import { planDeletion, planRollback, planStoredTemplate } from "./plan_dialog.js";
import { toStack } from "./route.js";
import { author, hasRole, mayRequest } from "./session.js";

/** Maximum number of failed resources to retry individually. */
const MAX_INDIVIDUAL_RETRIES = 20;

/** @typedef {import("./types.js").Stack} Stack */

/** @param {Stack} stack */
export const isPaused = ({ status, paused }) => paused || status === "paused";

/**
 * @param {Stack} stack
 * @param {() => void} check
 */
export function actions(stack, check) {
  if (!hasRole("operator", stack.namespace) || stack.status === "deleted") return [];
  const { namespace, name, status, counts } = stack;
  const send = (/** @type {string} */ method) =>
    mutate(`Stacks/${method}`, (request_id) => ({ request_id, namespace, name, by: author() }));
  const button = (/** @type {string} */ text, /** @type {() => void} */ click) =>
    el("button", { type: "button", "data-key": text, click }, text);

  const isInProgress = status === "converging" || (status === "deleting" && !stack.stuck);
  const isEditable = status !== "deleting" && mayRequest(stack, "apply_template");
  // Without a failed resource, only applying the stored template again retries the stack.
  const hasFailures = counts.failed > 0 || (isEditable && status === "failed" && counts.on_hold + stack.held === 0);
  const toggle = () =>
    isPaused(stack)
      ? perform(() => send("Resume"), "Stack resumed.")
      : perform(() => send("Pause"), "Stack paused. Running actions will finish.");
  return [
    hasFailures && status !== "deleting" ? button("Retry", () => retryFailed(stack)) : null,
    // Pause applies in every status: failed stacks retry automatically, and converged stacks repair drift.
    el(
      "button",
      { type: "button", "data-key": "pause", click: toggle },
      isPaused(stack) ? "Resume" : "Pause",
    ),
    status === "converging" ? button("Cancel…", () => confirmCancel(stack, send)) : null,
    status === "failed" && mayRequest(stack, "rollback") && stack.settled_revision !== stack.revision
      ? button("Roll back…", () => planRollback(stack, stack.settled_revision))
      : null,
    !isInProgress && status !== "deleting" ? button("Check drift", check) : null,
    isEditable ? button("Plan…", () => planStoredTemplate(stack)) : null,
    isEditable
      ? el("a", { "data-key": "edit", class: "button", href: toStack(stack, "change") }, "Edit…")
      : null,
    status !== "deleting" && mayRequest(stack, "delete") ? button("Delete…", () => planDeletion(stack)) : null,
  ];
}

/**
 * Retries all failed resources. A few failures are retried individually. Otherwise the stored template is
 * resubmitted, which can have other effects and therefore needs a plan. A stack without a template retries the
 * failures that its overview names.
 * @param {Stack} stack
 */
async function retryFailed(stack) {
  const { namespace, name, counts } = stack;
  /** @type {import("./types.js").Overview} */
  const { notable } = await call("Stacks/Overview", { namespace, name });
  const failed = notable.filter((it) => it.phase === "failed");
  const isFew = failed.length > 0 && failed.length === counts.failed && failed.length <= MAX_INDIVIDUAL_RETRIES;
  if (!isFew && mayRequest(stack, "apply_template")) return planStoredTemplate(stack);
  await perform(async () => {
    for (const it of failed)
      await mutate("Resources/Retry", (request_id) => ({
        request_id,
        namespace,
        stack: name,
        name: it.name,
      }));
  }, `Retrying ${failed.length === counts.failed ? "all" : failed.length} failed resources.`);
}

/**
 * Opens the dialog that cancels a change. The stack is paused even if the user chooses to roll back, because
 * a change that kept running would make the rollback plan stale.
 * @param {Stack} stack
 * @param {(method: string) => Promise<unknown>} send
 */
function confirmCancel(stack, send) {
  const { name, revision, settled_revision } = stack;
  const target =
    settled_revision > 0
      ? `revision ${settled_revision}, the last settled revision`
      : "an empty stack, deleting all resources";
  // A stack that is repairing drift has no change to roll back.
  const canRollBack = settled_revision !== revision && mayRequest(stack, "rollback");
  const rollbackOption = el("input", {
    type: "radio",
    name: "then",
    checked: canRollBack && settled_revision > 0,
  });
  const pauseOption = el("input", { type: "radio", name: "then", checked: !rollbackOption.checked });
  confirmDialog({
    title: `Cancel the change to ${name}?`,
    body: [
      el("p", {}, "Running actions are cancelled if possible; the others will finish. Afterwards:"),
      canRollBack && el("label", { class: "choice" }, rollbackOption, `Plan a rollback to ${target}`),
      el("label", { class: "choice" }, pauseOption, "Keep the current state and pause"),
    ],
    verb: "Cancel change",
    act: async () => {
      await send("Cancel");
      notice("Change cancelled. The stack is paused.");
    },
    next: () => rollbackOption.checked && planRollback(stack, settled_revision),
  });
}
