// Action buttons for a resource, filtered by its current state.

import { mutate } from "./api.js";
import { confirmDialog } from "./dialog.js";
import { el } from "./dom.js";
import { hasDrifted } from "./drift.js";
import { reviewResource } from "./held.js";
import { notice, perform } from "./notice.js";
import { planReplacement } from "./plan_dialog.js";
import { hasRole } from "./session.js";

/** @typedef {import("./types.js").Resource} Resource */

/**
 * @param {{namespace: string, name: string}} stack
 * @param {Resource} resource
 * @param {boolean} canReplace whether the stack has a template, with which a replacement is planned
 */
export function resourceActions(stack, resource, canReplace) {
  if (!hasRole("operator", stack.namespace)) return null;
  const { name, type, hook, physical_id, held_action } = resource;
  // A resource that is on hold only because its object is missing has the actions of a settled one.
  const phase = hasDrifted(resource) ? "settled" : resource.phase;
  const target = { namespace: stack.namespace, stack: stack.name, name };
  const send = (/** @type {string} */ method, /** @type {object} */ fields = {}) =>
    mutate(method, (request_id) => ({ request_id, ...target, ...fields }));
  const actionButton = (
    /** @type {string} */ text,
    /** @type {() => Promise<unknown>} */ action,
    /** @type {string} */ successMessage,
  ) => {
    const click = () => perform(action, successMessage);
    return el("button", { type: "button", "data-key": text, click }, text);
  };
  const dialogButton = (/** @type {string} */ text, /** @type {() => void} */ click, isMain = false) =>
    el("button", { type: "button", "data-key": text, class: isMain && "main", click }, text);
  const restart = () => mutate("Resources/Restart", () => ({ stack, name }));
  const buttons = [
    phase === "failed" || (phase === "waiting" && resource.attempts > 0)
      ? actionButton("Retry now", () => send("Resources/Retry"), `Retrying ${name}.`)
      : null,
    held_action ? dialogButton("Approve…", () => reviewResource(stack, name), true) : null,
    !held_action && (phase === "on_hold" || (phase === "unwanted" && resource.attempts > 0))
      ? dialogButton("Resolve…", () => resolve(name, physical_id, send), true)
      : null,
    hook
      ? actionButton("Clear hook", () => send("Signals/ClearHook", { hook }), `Cleared the hook on ${name}.`)
      : null,
    // A wait condition receives signals through its handle.
    (resource.awaits_signal && !type.endsWith("WaitCondition")) || type.endsWith("WaitConditionHandle")
      ? dialogButton("Signal…", () => signal(name, send))
      : null,
    type === "Anneal::Process" && phase === "settled"
      ? actionButton("Restart", restart, `Restarted ${name}.`)
      : null,
    canReplace && !held_action && resource.instance > 0 && (phase === "settled" || phase === "failed")
      ? dialogButton("Replace…", () => planReplacement(stack, name))
      : null,
  ].filter(Boolean);
  return buttons.length > 0 ? el("div", { class: "buttons" }, ...buttons) : null;
}

/**
 * Asks the operator for the actual state of a resource whose provider cannot determine it.
 * @param {string} name
 * @param {string} physicalId the last known physical ID
 * @param {(method: string, more: object) => Promise<unknown>} send
 */
function resolve(name, physicalId, send) {
  const absent = el("input", { type: "radio", name: "found", required: true });
  const present = el("input", { type: "radio", name: "found", required: true });
  const id = el("input", {
    type: "text",
    spellcheck: "false",
    "aria-label": "Physical ID",
    input: () => (present.checked = true),
  });
  id.value = physicalId;
  confirmDialog({
    title: `Resolve ${name}`,
    body: [
      el(
        "p",
        {},
        "The provider cannot determine whether the object exists. Check manually, then select the result.",
      ),
      el(
        "label",
        { class: "choice" },
        absent,
        "The object does not exist, or should be left in place and no longer managed",
      ),
      el("label", { class: "choice" }, present, "The object exists with this ID:"),
      id,
    ],
    verb: "Resolve",
    act: async () => {
      await send("Resources/Resolve", absent.checked ? { absent: true } : { present: id.value.trim() });
      notice(`Resolved ${name}.`);
    },
  });
}

/**
 * Asks for a JSON payload and sends it as a signal, as a server or script would on completion.
 * @param {string} name
 * @param {(method: string, more: object) => Promise<unknown>} send
 */
function signal(name, send) {
  const json = el("textarea", { id: "signal-payload", rows: 4, spellcheck: "false" }, '{"status": "SUCCESS"}');
  confirmDialog({
    title: `Signal ${name}?`,
    body: [
      el(
        "p",
        {},
        "Sends the signal on behalf of the external system, which unblocks resources that are waiting for it.",
      ),
      el("label", { for: "signal-payload" }, "Payload (JSON object)"),
      json,
    ],
    verb: "Send signal",
    act: async () => {
      await send("Signals/Send", { json: json.value });
      notice(`Sent the signal to ${name}.`);
    },
  });
}
