// Shows the actions that are held until an operator approves them, and sends the approval.

import { call, CallError, Code, mutate } from "./api.js";
import { actionIcon } from "./changes.js";
import { confirmDialog } from "./dialog.js";
import { el, render } from "./dom.js";
import { count, number, prose, resourceName } from "./format.js";
import { poll } from "./live.js";
import { errorView, notice } from "./notice.js";
import { badge } from "./phases.js";
import { toResource } from "./route.js";
import { hasRole } from "./session.js";

/** @typedef {import("./types.js").HeldAction} HeldAction */
/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {{namespace: string, name: string}} Ref */

/** Maximum number of actions that the member accepts in one approval. */
const MAX_ACTIONS = 1000;
/** Number of actions listed on the stack page before the rest are collapsed. */
const MAX_EXPANDED = 3;
/** Interval between checks for whether the list needs reloading. */
const TICK_MS = 250;
/** Reload interval while the number of held actions is constant, because the actions may still differ. */
const RELOAD_MS = 3000;

/** @param {HeldAction} held */
const isDestructive = ({ action }) => !["create", "update", "recreate", "repair"].includes(action);

/** @param {Stack} stack */
export const heldBadge = ({ held }) => (held > 0 ? badge("on_hold", `${number(held)} to approve`) : null);

/**
 * Creates the stack page's list of held actions. The list is hidden while no action is held.
 * @param {Ref} ref
 * @param {() => Stack | null} stack returns the latest state
 * @param {AbortSignal} signal
 */
export function heldPanel(ref, stack, signal) {
  const element = el("section", { class: "panel held", "aria-label": "Held actions", hidden: true });
  let [shownCount, loadedAt] = [0, 0];

  poll(signal, async () => {
    const current = stack();
    const total = current && current.status !== "deleted" ? current.held : 0;
    if (total === shownCount && (total === 0 || Date.now() - loadedAt < RELOAD_MS)) return TICK_MS;
    const actions = total > 0 ? await fetchHeld(ref, "", signal) : [];
    [shownCount, loadedAt] = [total, Date.now()];
    const overall = actions.length < MAX_ACTIONS ? actions.length : total;
    render(element, ...(actions.length > 0 ? renderHeld(ref, actions, overall) : []));
    element.hidden = actions.length === 0;
    return TICK_MS;
  }).catch((error) => {
    render(element, errorView(error));
    element.hidden = false;
  });
  return element;
}

/**
 * Fetches as many held actions as one approval can contain.
 * @param {Ref} stack
 * @param {string} resource resource to filter by; empty for all resources
 * @param {AbortSignal} [signal]
 */
async function fetchHeld(stack, resource, signal) {
  /** @type {HeldAction[]} */
  const found = [];
  let page_token = "";
  try {
    do {
      const page = await call("Stacks/ListHeld", { stack, page_token, page_size: MAX_ACTIONS }, signal);
      found.push(
        ...page.actions.filter((/** @type {HeldAction} */ it) => !resource || it.resource === resource),
      );
      page_token = page.next_page_token;
    } while (page_token && found.length < MAX_ACTIONS);
  } catch (error) {
    // A deleted stack has no held actions.
    if (!(error instanceof CallError && error.code === Code.NOT_FOUND)) throw error;
  }
  return found.slice(0, MAX_ACTIONS);
}

/**
 * @param {Ref} stack
 * @param {HeldAction[]} actions
 * @param {number} total number of held actions, including those beyond `MAX_ACTIONS`
 */
function renderHeld(stack, actions, total) {
  const item = (/** @type {HeldAction} */ it) =>
    el("li", {}, ...describe(it, el("a", { href: toResource(stack, it.resource) }, resourceName(it.resource))));
  const rest = actions.slice(MAX_EXPANDED);
  return [
    el(
      "div",
      { class: "head" },
      el("h2", {}, `${count(total, "action needs", "actions need")} approval`),
      hasRole("operator", stack.namespace)
        ? el("button", { type: "button", class: "main", click: () => review(stack, actions) }, "Review…")
        : el("span", { class: "hint" }, "Approving requires the operator role."),
    ),
    el("ul", { class: "changes" }, ...actions.slice(0, MAX_EXPANDED).map(item)),
    rest.length > 0 &&
      el(
        "details",
        {},
        el("summary", {}, `${number(rest.length)} more`),
        el("ul", { class: "changes" }, ...rest.map(item)),
      ),
    total > actions.length &&
      el(
        "p",
        { class: "hint" },
        `Showing the first ${number(actions.length)}. Approve these to see the rest.`,
      ),
  ];
}

/**
 * @param {HeldAction} held
 * @param {HTMLElement} subject the resource's name
 */
function describe(held, subject) {
  const object = held.physical_id ? el("code", {}, el("bdi", {}, held.physical_id)) : "the existing object";
  return [
    el(
      "span",
      { class: "line" },
      actionIcon(held.action),
      el("strong", { class: `action-${held.action}` }, held.action),
      subject,
      el("span", { class: "kind" }, held.type),
    ),
    isDestructive(held) ? el("span", { class: "detail loss" }, "Destroys ", object) : null,
    el("span", { class: "detail hint" }, prose(held.reason?.text)),
  ];
}

/**
 * Opens the approval dialog for the held actions of one resource.
 * @param {Ref} stack
 * @param {string} resource
 */
export async function reviewResource(stack, resource) {
  const page = location.href;
  const actions = await fetchHeld(stack, resource);
  if (actions.length === 0) notice(`${resource} no longer needs approval.`);
  else if (location.href === page) review(stack, actions);
}

/**
 * Opens the approval dialog. The dialog never reloads `actions`, so an approval cannot include an action that
 * the operator has not seen.
 * @param {Ref} stack
 * @param {HeldAction[]} actions
 */
function review({ namespace, name: stackName }, actions) {
  const boxes = actions.map(() => el("input", { type: "checkbox", change: update }));
  const selected = () => actions.filter((_, at) => boxes[at].checked);
  const toggleAll = () => {
    for (const box of boxes) box.checked = all.checked;
    update();
  };
  /** @type {HTMLInputElement} */
  const all = el("input", { type: "checkbox", change: toggleAll });
  const item = (/** @type {HeldAction} */ it, /** @type {number} */ at) =>
    el(
      "li",
      {},
      el("label", { class: "pick" }, boxes[at], el("span", {}, ...describe(it, resourceName(it.resource)))),
    );
  const dialog = confirmDialog({
    title: `Approve actions in ${stackName}?`,
    body: [
      el("p", {}, "Select the actions to approve. The other actions stay held."),
      actions.length > 1 ? el("label", { class: "pick" }, all, "Select all") : null,
      el("ul", { class: "changes" }, ...actions.map(item)),
    ],
    verb: "Approve",
    isWide: true,
    act: async () => {
      const approved = selected().map(({ instance, action }) => ({ instance, action }));
      const request = { namespace, name: stackName, actions: approved };
      const { changed } = await mutate("Stacks/Approve", (request_id) => ({ request_id, ...request }));
      notice(changed ? `Approved ${count(approved.length, "action")}.` : "These actions are no longer held.");
    },
  });

  function update() {
    const chosen = selected();
    all.checked = chosen.length === actions.length;
    dialog.update({
      verb: chosen.length > 0 ? `Approve ${count(chosen.length, "action")}` : "Approve",
      isEnabled: chosen.length > 0,
      isDestructive: chosen.some(isDestructive),
    });
  }
  update();
}
