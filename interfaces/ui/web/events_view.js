// The Events tab of a stack.

import { el } from "./dom.js";
import { history } from "./events.js";

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function eventsView({ ref, signal }) {
  const events = history(ref, "", signal);
  events.load();
  return { element: el("div", { class: "wide" }, events.element), onEvent: events.add };
}
