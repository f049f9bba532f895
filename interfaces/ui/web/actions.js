// Stack-level action buttons, filtered by the stack's status and the user's role.

import { call, mutate } from "./api.js";
import { confirmDialog } from "./dialog.js";
import { el } from "./dom.js";
import { notice, perform } from "./notice.js";
import { toStack } from "./route.js";
import { author, hasRole } from "./session.js";
import { submission } from "./submission.js";
import { count } from "./words.js";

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
  const { namespace, name, status, revision } = stack;
  const send = (/** @type {string} */ method, /** @type {object} */ fields = {}) =>
    mutate(`Stacks/${method}`, (request_id) => ({ request_id, namespace, name, by: author(), ...fields }));
  const button = (/** @type {string} */ text, /** @type {() => void} */ click) =>
    el("button", { type: "button", "data-key": text, click }, text);
  const actionButton = (
    /** @type {string} */ text,
    /** @type {() => Promise<unknown>} */ action,
    /** @type {string} */ successMessage,
  ) => button(text, () => perform(action, successMessage));

  const isInProgress = status === "converging" || (status === "deleting" && !stack.stuck);
  const hasFailures = stack.counts.failed > 0 || (status === "failed" && stack.counts.on_hold === 0);
  const toggle = () =>
    isPaused(stack)
      ? perform(() => send("Resume"), "Stack resumed.")
      : perform(() => send("Pause"), "Stack paused. Running actions will finish.");
  return [
    hasFailures && status !== "deleting"
      ? actionButton("Retry", () => retryFailed(stack), "Retrying all failed resources.")
      : null,
    // Pause applies in every status: failed stacks retry automatically, and converged stacks repair drift.
    el(
      "button",
      { type: "button", "data-key": "pause", click: toggle },
      isPaused(stack) ? "Resume" : "Pause",
    ),
    status === "converging" || status === "failed"
      ? button(status === "failed" ? "Roll back…" : "Cancel…", () => confirmCancel(stack, send))
      : null,
    !isInProgress && status !== "deleting" ? button("Check drift", check) : null,
    status !== "deleting"
      ? el("a", { "data-key": "edit", class: "button", href: toStack(stack, "change") }, "Edit…")
      : null,
    status !== "deleting"
      ? button("Delete…", () => confirmDelete(stack, () => send("Delete", { base_revision: revision })))
      : null,
  ];
}

/**
 * Retries all failed resources. A few failures are retried individually. Otherwise the current template is
 * resubmitted, which creates no revision but makes the member parse the whole template again.
 * @param {Stack} stack
 */
async function retryFailed({ namespace, name, counts }) {
  /** @type {import("./types.js").Overview} */
  const { notable } = await call("Stacks/Overview", { namespace, name });
  const failed = notable.filter((it) => it.phase === "failed");
  if (failed.length > 0 && failed.length === counts.failed && failed.length <= MAX_INDIVIDUAL_RETRIES) {
    for (const it of failed) {
      await mutate("Resources/Retry", (request_id) => ({
        request_id,
        namespace,
        stack: name,
        name: it.name,
      }));
    }
    return;
  }
  const header = { namespace, name, by: author(), verb: "VERB_UPDATE", keep_absent: true };
  const emptyTemplate = {
    kind: /** @type {const} */ ("KIND_TEMPLATE"),
    name: "template",
    data: new Uint8Array(),
  };
  await mutate("Stacks/Submit", (request_id) => submission({ ...header, request_id }, [emptyTemplate]));
}

/**
 * @param {Stack} stack
 * @param {(method: string, more: object) => Promise<unknown>} send
 */
function confirmCancel({ name, status, settled_revision }, send) {
  const target =
    settled_revision > 0
      ? `revision ${settled_revision}, the last settled revision`
      : "an empty stack, deleting all resources";
  const isInProgress = status === "converging";
  const rollbackOption = el("input", {
    type: "radio",
    name: "then",
    checked: !isInProgress || settled_revision > 0,
  });
  const pauseOption = el("input", { type: "radio", name: "then", checked: !rollbackOption.checked });
  confirmDialog({
    title: isInProgress ? `Cancel the change to ${name}?` : `Roll back ${name}?`,
    body: isInProgress
      ? [
          el("p", {}, "Running actions are cancelled if possible; the others will finish. Afterwards:"),
          el("label", { class: "choice" }, rollbackOption, `Roll back to ${target}`),
          el("label", { class: "choice" }, pauseOption, "Keep the current state and pause"),
        ]
      : [el("p", {}, `The stack will be rolled back to ${target}.`)],
    verb: isInProgress ? "Cancel change" : "Roll back",
    isDestructive: settled_revision === 0,
    // Without a settled revision, a rollback deletes every resource, so require the same confirmation.
    type: settled_revision === 0 && !isInProgress ? name : undefined,
    act: async () => {
      await send("Cancel", { rollback: rollbackOption.checked });
      notice(rollbackOption.checked ? "Rollback started." : "Change cancelled. The stack is paused.");
    },
  });
}

/**
 * @param {Stack} stack
 * @param {() => Promise<unknown>} action
 */
function confirmDelete({ name, counts }, action) {
  confirmDialog({
    title: `Delete ${name}?`,
    body: [
      el(
        "p",
        {},
        `This deletes the stack and its ${count(counts.total, "resource")}. Deletion cannot be undone.`,
      ),
    ],
    verb: "Delete stack",
    isDestructive: true,
    type: name,
    act: async () => {
      await action();
      notice("Deletion started.");
    },
  });
}
