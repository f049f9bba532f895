// The page with the graph of linked stacks. Stacks without links are only counted.

import { el, render } from "./dom.js";
import { count, number } from "./format.js";
import { linksGraph } from "./links_graph.js";
import { around, awaitsReview, isOutOfDate, linkedStacks } from "./links_model.js";
import { poll } from "./live.js";
import { errorView } from "./notice.js";
import { badge } from "./phases.js";
import { setQuery } from "./route.js";
import { searchBox } from "./search.js";
import { allStacks, POLL_INTERVAL_MS } from "./stack_poll.js";

/** @typedef {import("./links_model.js").LinkNode} LinkNode */

const FILTERS = [
  { key: "", label: () => "All", matches: (/** @type {LinkNode} */ it) => it.stack !== null },
  { key: "out_of_date", label: () => badge("on_hold", "out of date"), matches: isOutOfDate },
  { key: "review", label: () => badge("ready", "waiting for review"), matches: awaitsReview },
];

/** @param {AbortSignal} signal */
export function linksPage(signal) {
  const query = new URLSearchParams(location.search);
  const filters = { q: query.get("q") ?? "", status: query.get("status") ?? "" };
  const { stacks, refresh, isFullyLoaded } = allStacks(signal);
  /** @type {LinkNode[]} */
  let shown = [];

  const graph = linksGraph(signal);
  const search = searchBox("Search by name", filters.q, (q) => setFilters({ q }), signal);
  const statuses = el("div", { class: "choices", role: "group", "aria-label": "Status" });
  const state = el("div", { class: "state", role: "status" }, el("p", { class: "hint" }, "Loading"));

  /** @param {Partial<typeof filters>} updates */
  function setFilters(updates) {
    Object.assign(filters, updates);
    setQuery(filters);
    draw();
  }

  function draw() {
    // Until then, a source on a later page would appear to be deleted.
    if (!isFullyLoaded()) return;
    const nodes = linkedStacks([...stacks.values()]);
    const q = filters.q.trim().toLowerCase();
    const isExact = nodes.some((it) => it.key.toLowerCase() === q);
    const isFound = (/** @type {LinkNode} */ { key }) => (isExact ? key.toLowerCase() === q : key.toLowerCase().includes(q));
    const chosen = FILTERS.find((it) => it.key === filters.status) ?? FILTERS[0];
    shown = around(nodes, (it) => isFound(it) && (!chosen.key || chosen.matches(it)));
    graph.set(shown);
    const choices = FILTERS.map(({ key, label, matches }) =>
      el(
        "button",
        { type: "button", "aria-pressed": String(key === chosen.key), click: () => setFilters({ status: key }) },
        label(),
        el("span", { class: "many" }, number(nodes.filter((it) => isFound(it) && matches(it)).length)),
      ),
    );
    render(statuses, ...choices);
    render(state, summary(nodes, shown, stacks.size));
  }

  poll(signal, async () => {
    await refresh(shown.flatMap((it) => it.stack ?? []));
    draw();
    return POLL_INTERVAL_MS;
  }).catch((error) => render(state, errorView(error)));
  const head = el("div", { class: "head" }, el("h1", { tabindex: "-1" }, "Linked stacks"));
  const tools = el("div", { class: "tools" }, search, statuses);
  return { title: "Linked stacks", element: el("div", { class: "page" }, head, tools, state, graph.element) };
}

/**
 * @param {LinkNode[]} linked
 * @param {LinkNode[]} shown
 * @param {number} total number of stacks
 */
function summary(linked, shown, total) {
  if (linked.length === 0) return el("p", { class: "empty" }, "No stack reads the outputs of another stack.");
  if (shown.length === 0) return el("p", { class: "empty" }, "No matching stacks.");
  const unlinked = total - linked.filter((it) => it.stack).length;
  return el(
    "p",
    { class: "hint" },
    "An arrow leads from a stack to one that reads its outputs. ",
    unlinked > 0 && `Not shown: ${count(unlinked, "stack")} without links.`,
  );
}
