// The stack list, with each stack's status, sync status, progress and latest change. By default, stacks that
// need attention come first.

import { authors } from "./authors.js";
import { el, render } from "./dom.js";
import { stackBar, statusBadge, syncBadges } from "./drift.js";
import { byAuthor, count, pastTense, number, prose, stackName, time } from "./format.js";
import { heldBadge } from "./held.js";
import { poll } from "./live.js";
import { errorView } from "./notice.js";
import { onReviews, openReviews, reviewBadge } from "./open_reviews.js";
import { badge } from "./phases.js";
import { setQuery, toStack } from "./route.js";
import { rows } from "./rows.js";
import { searchBox } from "./search.js";
import { hasRole, ownNamespaces } from "./session.js";
import { allStacks, POLL_INTERVAL_MS } from "./stack_poll.js";

/** @typedef {import("./types.js").Stack} Stack */

/** Stack statuses, most urgent first. */
const STATUSES = ["failed", "deleting", "converging", "paused", "converged"];
/** The sync statuses that the list can be filtered by. */
const SYNC_FILTERS = ["missing", "drifted"];
const NEEDS_ATTENTION = "needs";
const ORDERS = { status: "Needs attention first", changed: "Recently changed", name: "Name" };

/** @param {AbortSignal} signal */
export function stacksPage(signal) {
  const query = new URLSearchParams(location.search);
  const filters = {
    q: query.get("q") ?? "",
    status: query.get("status") ?? "",
    namespace: query.get("namespace") ?? "",
    order: query.get("order") ?? "",
  };
  const { stacks, refresh: refreshStacks, isFullyLoaded } = allStacks(signal, draw);
  const changes = authors(signal);
  let changedMs = 0;
  /** @type {number[]} */
  let order = [];

  const narrow = matchMedia("(max-width: 700px)");
  const list = rows(
    { label: "Stacks", key: (stack) => String(stack.id), row, height: () => (narrow.matches ? 104 : 60) },
    signal,
  );
  const search = searchBox("Search by name, tag or reason", filters.q, (q) => setFilters({ q }), signal);
  /** @type {HTMLSelectElement} */
  const namespaces = el("select", {
    "aria-label": "Namespace",
    change: () => setFilters({ namespace: namespaces.value }),
  });
  /** @type {HTMLSelectElement} */
  const orders = el(
    "select",
    {
      "aria-label": "Sort by",
      change: () => setFilters({ order: orders.value === "status" ? "" : orders.value }),
    },
    ...Object.entries(ORDERS).map(([key, text]) => el("option", { value: key }, text)),
  );
  orders.value = filters.order || "status";
  const statuses = el("div", { class: "choices", role: "group", "aria-label": "Status" });
  const state = el("div", { class: "state", role: "status" });
  const links = el("a", { class: "button", href: "/ui/links" }, "Linked stacks");
  const title = el("h1", { tabindex: "-1" }, "Stacks");
  const canCreate = hasRole("operator") || (ownNamespaces() ?? []).some((it) => hasRole("operator", it));

  const element = el(
    "div",
    { class: "page" },
    el(
      "div",
      { class: "head" },
      title,
      canCreate ? el("a", { class: "button main", href: "/ui/new" }, "New stack") : null,
    ),
    el("div", { class: "tools" }, search, namespaces, orders, statuses),
    state,
    list.element,
  );

  /** @param {Partial<typeof filters>} updates */
  function setFilters(updates) {
    Object.assign(filters, updates);
    setQuery(filters);
    order = [];
    draw();
  }

  /** @param {Stack} stack */
  function row(stack) {
    const change = changes.of(stack);
    const at = Math.max(stack.action_ms, stack.updated_ms || stack.created_ms);
    const { settled, total } = stack.counts;
    const isDone = stack.status === "converged" && settled === total;
    // The identity of a configuration is a hash, which means nothing to a reader.
    const tags = stack.tags.filter((tag) => !/^tf-(identity|history)=/.test(tag));
    return [
      el(
        "span",
        { class: "status" },
        statusBadge(stack, stack.status),
        stack.unreadable > 0 ? badge("drifted", "drift checks failing") : null,
        stack.out_of_date.length > 0 ? badge("drifted", "out of date") : null,
        heldBadge(stack),
        reviewBadge(stack),
      ),
      el("span", { class: "sync" }, ...syncBadges(stack)),
      el(
        "span",
        { class: "row-title" },
        el("a", { href: toStack(stack) }, ...stackName(stack)),
        tags.length > 0 ? el("span", { class: "tags" }, ...tags.map((tag) => el("bdi", {}, tag))) : null,
      ),
      el(
        "span",
        { class: "progress" },
        stackBar(stack),
        isDone ? number(total) : `${number(settled)} of ${number(total)}`,
      ),
      el(
        "span",
        { class: "last" },
        stack.reason
          ? el(
              "span",
              { class: hasProblem(stack) ? "reason is-failed" : "reason", title: stack.reason },
              prose(stack.reason),
            )
          : null,
        el(
          "span",
          { class: "change" },
          pastTense(change?.action || stack.action || "update"),
          " ",
          time(at),
          ...byAuthor(change),
        ),
      ),
    ];
  }

  function draw() {
    const all = [...stacks.values()];
    if (!all.some((stack) => stack.sources.length > 0)) links.remove();
    else if (!links.parentNode) title.after(links);
    const q = filters.q.trim().toLowerCase();
    const matchesFilters = (/** @type {Stack} */ stack) =>
      (!filters.namespace || stack.namespace === filters.namespace) &&
      (!q ||
        [`${stack.namespace}/${stack.name}`, stack.reason, ...stack.tags].some((it) =>
          it.toLowerCase().includes(q),
        ));
    const found = all.filter(matchesFilters);
    const hasStatus = (/** @type {Stack} */ stack, /** @type {string} */ status) =>
      !status ||
      (status === NEEDS_ATTENTION ? needsAttention(stack) : [stack.status, stack.sync].includes(status));
    const chosen = found.filter((stack) => hasStatus(stack, filters.status));
    // Freeze the order while the list is hovered or focused, so that rows do not move under the pointer.
    const isOrderFrozen = list.element.matches(":hover, :focus-within");
    const frozenKeys = new Map(
      isOrderFrozen ? order.map((id, index) => [id, String(index).padStart(9, "0")]) : [],
    );
    const key = ordering(filters.order);
    const keys = new Map(chosen.map((stack) => [stack, frozenKeys.get(stack.id) ?? `~${key(stack)}`]));
    const sortKey = (/** @type {Stack} */ stack) => keys.get(stack) ?? "";
    chosen.sort((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1));
    order = chosen.map((stack) => stack.id);
    list.set(chosen);

    const option = (/** @type {string} */ value, /** @type {string} */ text) => el("option", { value }, text);
    const names = [...new Set(all.map((stack) => stack.namespace))].sort();
    if (filters.namespace && !names.includes(filters.namespace)) names.push(filters.namespace);
    namespaces.hidden = names.length < 2;
    render(namespaces, option("", "All namespaces"), ...names.map((it) => option(it, it)));
    namespaces.value = filters.namespace;
    const choice = (/** @type {string} */ status) => {
      const matching = found.filter((stack) => hasStatus(stack, status)).length;
      if (status && !matching && filters.status !== status) return null;
      const isChosen = filters.status === status;
      const click = () => setFilters({ status: isChosen ? "" : status });
      return el(
        "button",
        { "data-key": status || "all", type: "button", "aria-pressed": String(isChosen), click },
        status === NEEDS_ATTENTION ? badge("failed", "needs attention") : status ? badge(status) : "All",
        el("span", { class: "many" }, number(matching)),
      );
    };
    render(statuses, ...["", NEEDS_ATTENTION, ...SYNC_FILTERS, ...STATUSES].map(choice));
    render(state, listStatus(all.length, chosen.length));
  }

  /**
   * @param {number} all
   * @param {number} chosen
   */
  function listStatus(all, chosen) {
    if (!isFullyLoaded())
      return el("p", { class: "hint" }, all ? `${count(all, "stack")} loaded so far` : "Loading");
    if (chosen > 0) return el("p", { class: "visually-hidden" }, count(chosen, "stack"));
    if (all > 0)
      return el(
        "p",
        { class: "empty" },
        "No matching stacks. ",
        el("button", { class: "link", click: reset }, "Show all"),
      );
    return el(
      "div",
      { class: "empty" },
      el("h2", {}, "No stacks yet"),
      el("p", {}, "Create a stack with ", el("strong", {}, "New stack"), ", or from the command line:"),
      el("pre", {}, "anneal apply site.yaml"),
    );
  }

  function reset() {
    search.value = "";
    setFilters({ q: "", status: "", namespace: "" });
  }

  async function refresh() {
    await refreshStacks(list.visible());
    draw();
    const newest = [...stacks.values()].reduce((ms, stack) => Math.max(ms, stack.action_ms), 0);
    if (newest > changedMs && (await changes.refresh(stacks.size))) draw();
    changedMs = newest;
    return POLL_INTERVAL_MS;
  }

  draw();
  onReviews(draw, signal);
  poll(signal, refresh).catch((error) => render(state, errorView(error)));
  return { title: "Stacks", element };
}

/**
 * Returns whether any part of the stack needs an operator, even if the rest is still progressing.
 * @param {Stack} stack
 */
const hasProblem = ({ status, stuck, counts, drifted, held, out_of_date, unreadable }) =>
  status === "failed" ||
  stuck ||
  counts.failed + counts.on_hold + drifted + held + unreadable + out_of_date.length > 0;

/** @param {Stack} stack */
const needsAttention = (stack) => hasProblem(stack) || openReviews(stack).length > 0;

/**
 * Returns a function that computes a stack's sort key. Keys are computed once and compared many times.
 * @param {string} order
 * @returns {(stack: Stack) => string}
 */
function ordering(order) {
  const byName = (/** @type {Stack} */ { namespace, name, id }) => `${namespace}\0${name}\0${id}`;
  const changed = (/** @type {Stack} */ it) => Math.max(it.action_ms, it.updated_ms, it.created_ms);
  if (order === "name") return byName;
  if (order === "changed")
    return (it) => `${String(Number.MAX_SAFE_INTEGER - changed(it)).padStart(16, "0")}${byName(it)}`;
  return (it) => `${needsAttention(it) ? 0 : 1}${STATUSES.indexOf(it.status) + 1}${byName(it)}`;
}
