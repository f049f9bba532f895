// What can be asked of one resource, as far as it makes sense now.

import { change } from "./api.js";
import { ask } from "./dialog.js";
import { el } from "./dom.js";
import { notice, perform } from "./notice.js";
import { may } from "./session.js";

/** @typedef {import("./types.js").Resource} Resource */

/**
 * @param {{namespace: string, name: string}} stack
 * @param {Resource} resource
 */
export function resourceActions(stack, resource) {
  if (!may("operator", stack.namespace)) return null;
  const { name, phase, type, hook, physical_id } = resource;
  const about = { namespace: stack.namespace, stack: stack.name, name };
  const verb = (/** @type {string} */ method, /** @type {object} */ more = {}) =>
    change(method, (request_id) => ({ request_id, ...about, ...more }));
  const now = (
    /** @type {string} */ text,
    /** @type {() => Promise<unknown>} */ act,
    /** @type {string} */ done,
  ) => {
    const click = () => perform(act, done);
    return el("button", { type: "button", "data-key": text, click }, text);
  };
  const restart = () => change("Resources/Restart", () => ({ stack, name }));
  const buttons = [
    phase === "failed" || (phase === "waiting" && resource.attempts > 0)
      ? now("Try again now", () => verb("Resources/Retry"), `${name} is tried again.`)
      : null,
    phase === "on_hold" || (phase === "unwanted" && resource.attempts > 0)
      ? el(
          "button",
          {
            type: "button",
            "data-key": "resolve",
            class: "main",
            click: () => resolve(name, physical_id, verb),
          },
          "Say what is there…",
        )
      : null,
    hook ? now("Let it go on", () => verb("Signals/ClearHook", { hook }), `${name} goes on.`) : null,
    // A wait condition is told through its handle.
    (resource.awaits_signal && !type.endsWith("WaitCondition")) || type.endsWith("WaitConditionHandle")
      ? el("button", { type: "button", "data-key": "signal", click: () => signal(name, verb) }, "Signal…")
      : null,
    type === "Anneal::Process" && phase === "settled" ? now("Restart", restart, `${name} runs again.`) : null,
  ].filter(Boolean);
  return buttons.length > 0 ? el("div", { class: "buttons" }, ...buttons) : null;
}

/**
 * Nobody but a person can find out what became of it.
 * @param {string} name
 * @param {string} known its physical id
 * @param {(method: string, more: object) => Promise<unknown>} verb
 */
function resolve(name, known, verb) {
  const absent = el("input", { type: "radio", name: "found", required: true });
  const present = el("input", { type: "radio", name: "found", required: true });
  const id = el("input", {
    type: "text",
    spellcheck: "false",
    "aria-label": "Its id",
    input: () => (present.checked = true),
  });
  id.value = known;
  ask({
    title: `What did you find of ${name}?`,
    body: [
      el("p", {}, "Its provider can't find out what is there. Look yourself, then say it here."),
      el(
        "label",
        { class: "choice" },
        absent,
        "Nothing is there, or it is to stay where it is and be forgotten",
      ),
      el("label", { class: "choice" }, present, "It is there, as"),
      id,
    ],
    verb: "Say so",
    act: async () => {
      await verb("Resources/Resolve", absent.checked ? { absent: true } : { present: id.value.trim() });
      notice(`${name} goes on.`);
    },
  });
}

/**
 * What a server or script would tell once it is done.
 * @param {string} name
 * @param {(method: string, more: object) => Promise<unknown>} verb
 */
function signal(name, verb) {
  const json = el("textarea", { id: "told", rows: 4, spellcheck: "false" }, '{"status": "SUCCESS"}');
  ask({
    title: `Signal ${name}?`,
    body: [
      el("p", {}, "What waits for this goes on, as if the world outside had told it."),
      el("label", { for: "told" }, "What is told, as a JSON object"),
      json,
    ],
    verb: "Signal",
    act: async () => {
      await verb("Signals/Send", { json: json.value });
      notice(`${name} was told.`);
    },
  });
}
