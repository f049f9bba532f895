// What can be asked of a whole stack, as far as it makes sense now and whoever looks may do it.

import { call, change } from "./api.js";
import { ask } from "./dialog.js";
import { el } from "./dom.js";
import { notice, perform } from "./notice.js";
import { toStack } from "./route.js";
import { author, may } from "./session.js";
import { submission } from "./submission.js";
import { count } from "./words.js";

/** Resources that are tried again one by one. */
const FEW = 20;

/** @typedef {import("./types.js").Stack} Stack */

/** @param {Stack} stack */
export const isPaused = ({ status, paused }) => paused || status === "paused";

/**
 * @param {Stack} stack
 * @param {() => void} check
 */
export function actions(stack, check) {
  if (!may("operator", stack.namespace) || stack.status === "deleted") return [];
  const { namespace, name, status, revision } = stack;
  const verb = (/** @type {string} */ method, /** @type {object} */ more = {}) =>
    change(`Stacks/${method}`, (request_id) => ({ request_id, namespace, name, by: author(), ...more }));
  const button = (/** @type {string} */ text, /** @type {() => void} */ click) =>
    el("button", { type: "button", "data-key": text, click }, text);
  const now = (
    /** @type {string} */ text,
    /** @type {() => Promise<unknown>} */ act,
    /** @type {string} */ done,
  ) => button(text, () => perform(act, done));

  const isMoving = status === "converging" || (status === "deleting" && !stack.stuck);
  const isHeld = stack.counts.failed > 0 || (status === "failed" && stack.counts.on_hold === 0);
  const toggle = () =>
    isPaused(stack)
      ? perform(() => verb("Resume"), "It goes on.")
      : perform(() => verb("Pause"), "Nothing new starts. What runs comes to its end.");
  return [
    isHeld && status !== "deleting"
      ? now(
          "Try again",
          () => again(stack),
          "Its failures are forgotten: all that had failed is tried again.",
        )
      : null,
    // Also a stack that has failed is tried again by itself, and one that has converged is healed.
    el("button", { type: "button", "data-key": "pause", click: toggle }, isPaused(stack) ? "Resume" : "Pause"),
    status === "converging" || status === "failed"
      ? button(status === "failed" ? "Go back…" : "Cancel…", () => stop(stack, verb))
      : null,
    !isMoving && status !== "deleting" ? button("Check", check) : null,
    status !== "deleting"
      ? el("a", { "data-key": "edit", class: "button", href: toStack(stack, "change") }, "Change…")
      : null,
    status !== "deleting"
      ? button("Delete…", () => remove(stack, () => verb("Delete", { base_revision: revision })))
      : null,
  ];
}

/**
 * Forgets failures: one by one while they are few, else by the same declaration once more, which makes no revision but has the
 * member read the whole template again.
 * @param {Stack} stack
 */
async function again({ namespace, name, counts }) {
  /** @type {import("./types.js").Overview} */
  const { notable } = await call("Stacks/Overview", { namespace, name });
  const failed = notable.filter((it) => it.phase === "failed");
  if (failed.length > 0 && failed.length === counts.failed && failed.length <= FEW) {
    for (const it of failed) {
      await change("Resources/Retry", (request_id) => ({
        request_id,
        namespace,
        stack: name,
        name: it.name,
      }));
    }
    return;
  }
  const header = { namespace, name, by: author(), verb: "VERB_UPDATE", keep_absent: true };
  const none = { kind: /** @type {const} */ ("KIND_TEMPLATE"), name: "template", data: new Uint8Array() };
  await change("Stacks/Submit", (request_id) => submission({ ...header, request_id }, [none]));
}

/**
 * @param {Stack} stack
 * @param {(method: string, more: object) => Promise<unknown>} verb
 */
function stop({ name, status, settled_revision }, verb) {
  const to =
    settled_revision > 0
      ? `revision ${settled_revision}, the last one that settled`
      : "nothing: all that was made is deleted";
  const isMoving = status === "converging";
  const back = el("input", { type: "radio", name: "then", checked: !isMoving || settled_revision > 0 });
  const stay = el("input", { type: "radio", name: "then", checked: !back.checked });
  ask({
    title: isMoving ? `Cancel the change of ${name}?` : `Take the change of ${name} back?`,
    body: isMoving
      ? [
          el("p", {}, "What runs is cancelled where it can be, and else comes to its end. Then the stack"),
          el("label", { class: "choice" }, back, `goes back to ${to}`),
          el("label", { class: "choice" }, stay, "stays as it is, paused"),
        ]
      : [el("p", {}, `The stack goes back to ${to}.`)],
    verb: isMoving ? "Cancel the change" : "Go back",
    isGrave: settled_revision === 0,
    // Going back to nothing deletes as much as a deletion does.
    type: settled_revision === 0 && !isMoving ? name : undefined,
    act: async () => {
      await verb("Cancel", { rollback: back.checked });
      notice(back.checked ? "It goes back." : "It stays as it is.");
    },
  });
}

/**
 * @param {Stack} stack
 * @param {() => Promise<unknown>} act
 */
function remove({ name, counts }, act) {
  ask({
    title: `Delete ${name}?`,
    body: [
      el(
        "p",
        {},
        `All that it has made is deleted: ${count(counts.total, "resource")}. This can't be taken back once it has happened.`,
      ),
    ],
    verb: "Delete the stack",
    isGrave: true,
    type: name,
    act: async () => {
      await act();
      notice("It is being deleted.");
    },
  });
}
