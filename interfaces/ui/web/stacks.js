// All stacks: what needs somebody first, what moves, and what changed last by whom.

import { call } from "./api.js";
import { authors } from "./authors.js";
import { el, put } from "./dom.js";
import { repeat } from "./live.js";
import { refusal } from "./notice.js";
import { badge, bar } from "./phases.js";
import { remember, toStack } from "./route.js";
import { rows } from "./rows.js";
import { may, ownNamespaces } from "./session.js";
import { count, done, name, number, time } from "./words.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").AuditEntry} AuditEntry */

const PAGE = 1000;
/** So that there is something to see at once. */
const FIRST_PAGE = 100;
const PAUSE_MS = 2000;
/** Of more stacks than one page has, all are asked for this often, and in between the newest and those that are seen. */
const WHOLE_PAUSE_MS = 30_000;

/** In the order in which they need somebody. */
const STATUSES = ["failed", "deleting", "converging", "paused", "converged"];
const NEEDS = "needs";
const ORDERS = { status: "What needs somebody first", changed: "Changed last", name: "Name" };

/** @param {AbortSignal} signal */
export function stacksPage(signal) {
  const words = new URLSearchParams(location.search);
  const asked = {
    q: words.get("q") ?? "",
    status: words.get("status") ?? "",
    namespace: words.get("namespace") ?? "",
    order: words.get("order") ?? "",
  };
  /** @type {Map<number, Stack>} */
  const stacks = new Map();
  const changes = authors(signal);
  let changedMs = 0;
  /** @type {number[]} */
  let order = [];
  let isWhole = false;
  let wholeAt = 0;

  const narrow = matchMedia("(max-width: 700px)");
  const list = rows(
    { label: "Stacks", key: (stack) => String(stack.id), row, height: () => (narrow.matches ? 104 : 60) },
    signal,
  );
  /** @type {HTMLInputElement} */
  const search = el("input", {
    type: "search",
    "aria-label": "Search by name, tag or reason",
    placeholder: "Search",
    autocomplete: "off",
    spellcheck: "false",
    input: () => ask({ q: search.value }),
  });
  search.value = asked.q;
  /** @type {HTMLSelectElement} */
  const namespaces = el("select", {
    "aria-label": "Namespace",
    change: () => ask({ namespace: namespaces.value }),
  });
  /** @type {HTMLSelectElement} */
  const orders = el(
    "select",
    { "aria-label": "Order", change: () => ask({ order: orders.value === "status" ? "" : orders.value }) },
    ...Object.entries(ORDERS).map(([key, text]) => el("option", { value: key }, text)),
  );
  orders.value = asked.order || "status";
  const statuses = el("div", { class: "choices", role: "group", "aria-label": "Status" });
  const state = el("div", { class: "state", role: "status" });
  const canMake = may("operator") || (ownNamespaces() ?? []).some((it) => may("operator", it));

  const element = el(
    "div",
    { class: "page" },
    el(
      "div",
      { class: "head" },
      el("h1", { tabindex: "-1" }, "Stacks"),
      canMake ? el("a", { class: "button main", href: "/ui/new" }, "New stack") : null,
    ),
    el("div", { class: "tools" }, search, namespaces, orders, statuses),
    state,
    list.element,
  );

  addEventListener(
    "keydown",
    (event) => {
      const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
      if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      search.focus();
    },
    { signal },
  );

  /** @param {Partial<typeof asked>} more */
  function ask(more) {
    Object.assign(asked, more);
    remember(asked);
    order = [];
    draw();
  }

  /** @param {Stack} stack */
  function row(stack) {
    const change = changes.of(stack);
    const at = Math.max(stack.action_ms, stack.updated_ms || stack.created_ms);
    const { settled, total } = stack.counts;
    const isDone = stack.status === "converged";
    return [
      el("span", { class: "status" }, badge(stack.status)),
      el(
        "span",
        { class: "what" },
        el(
          "a",
          { href: toStack(stack) },
          stack.namespace === "default" ? null : name(`${stack.namespace}/`, "namespace"),
          name(stack.name),
        ),
        stack.tags.length > 0
          ? el("span", { class: "tags" }, ...stack.tags.map((tag) => el("bdi", {}, tag)))
          : null,
      ),
      el(
        "span",
        { class: "progress" },
        bar(stack.counts),
        isDone ? number(total) : `${number(settled)} of ${number(total)}`,
      ),
      el(
        "span",
        { class: "last" },
        stack.reason
          ? el(
              "span",
              { class: needs(stack) ? "reason is-failed" : "reason", title: stack.reason },
              stack.reason,
            )
          : null,
        el(
          "span",
          { class: "change" },
          done(change?.action || stack.action || "update"),
          " ",
          time(at),
          ...by(change),
        ),
      ),
    ];
  }

  function draw() {
    const all = [...stacks.values()];
    const q = asked.q.trim().toLowerCase();
    const fits = (/** @type {Stack} */ stack) =>
      (!asked.namespace || stack.namespace === asked.namespace) &&
      (!q ||
        [`${stack.namespace}/${stack.name}`, stack.reason, ...stack.tags].some((it) =>
          it.toLowerCase().includes(q),
        ));
    const found = all.filter(fits);
    const isOf = (/** @type {Stack} */ stack, /** @type {string} */ status) =>
      !status || (status === NEEDS ? needs(stack) : stack.status === status);
    const chosen = found.filter((stack) => isOf(stack, asked.status));
    // Nobody's row moves away from under the pointer.
    const isHeld = list.element.matches(":hover, :focus-within");
    const known = new Map(isHeld ? order.map((id, place) => [id, String(place).padStart(9, "0")]) : []);
    const key = ordering(asked.order);
    const keys = new Map(chosen.map((stack) => [stack, known.get(stack.id) ?? `~${key(stack)}`]));
    const of = (/** @type {Stack} */ stack) => keys.get(stack) ?? "";
    chosen.sort((a, b) => (of(a) < of(b) ? -1 : 1));
    order = chosen.map((stack) => stack.id);
    list.set(chosen);

    const option = (/** @type {string} */ value, /** @type {string} */ text) => el("option", { value }, text);
    const names = [...new Set(all.map((stack) => stack.namespace))].sort();
    if (asked.namespace && !names.includes(asked.namespace)) names.push(asked.namespace);
    namespaces.hidden = names.length < 2;
    put(namespaces, option("", "All namespaces"), ...names.map((it) => option(it, it)));
    namespaces.value = asked.namespace;
    const choice = (/** @type {string} */ status) => {
      const many = found.filter((stack) => isOf(stack, status)).length;
      if (status && !many && asked.status !== status) return null;
      const isChosen = asked.status === status;
      const click = () => ask({ status: isChosen ? "" : status });
      return el(
        "button",
        { "data-key": status || "all", type: "button", "aria-pressed": String(isChosen), click },
        status === NEEDS ? badge("failed", "needs somebody") : status ? badge(status) : "All",
        el("span", { class: "many" }, number(many)),
      );
    };
    put(statuses, ...["", NEEDS, ...STATUSES].map(choice));
    put(state, said(all.length, chosen.length));
  }

  /**
   * @param {number} all
   * @param {number} chosen
   */
  function said(all, chosen) {
    if (!isWhole) return el("p", { class: "hint" }, all ? `${count(all, "stack")} so far` : "Loading");
    if (chosen > 0) return el("p", { class: "unseen" }, count(chosen, "stack"));
    if (all > 0)
      return el(
        "p",
        { class: "empty" },
        "No stack is like this. ",
        el("button", { class: "link", click: reset }, "Show all"),
      );
    return el(
      "div",
      { class: "empty" },
      el("h2", {}, "There are no stacks yet"),
      el("p", {}, "Declare one here with ", el("strong", {}, "New stack"), ", or from a shell:"),
      el("pre", {}, "anneal up stack.yaml"),
    );
  }

  function reset() {
    search.value = "";
    ask({ q: "", status: "", namespace: "" });
  }

  async function all() {
    const there = new Set();
    let page_token = "";
    do {
      const page = await call(
        "Stacks/List",
        { all_namespaces: true, page_token, page_size: stacks.size > 0 ? PAGE : FIRST_PAGE },
        signal,
      );
      for (const stack of page.stacks) {
        there.add(stack.id);
        stacks.set(stack.id, stack);
      }
      page_token = page.next_page_token;
      if (page_token && !isWhole) draw();
    } while (page_token);
    for (const id of stacks.keys()) if (!there.has(id)) stacks.delete(id);
    isWhole = true;
    wholeAt = Date.now();
  }

  async function refresh() {
    if (stacks.size <= PAGE || Date.now() - wholeAt > WHOLE_PAUSE_MS) await all();
    else {
      const seen = list.seen();
      const names = [...new Set(seen.map((stack) => stack.name))];
      const page = await call("Stacks/List", { all_namespaces: true, names }, signal);
      const newest = await call(
        "Stacks/List",
        { all_namespaces: true, newest_first: true, page_size: FIRST_PAGE },
        signal,
      );
      if (!page.next_page_token) for (const stack of seen) stacks.delete(stack.id);
      for (const stack of [...page.stacks, ...newest.stacks]) stacks.set(stack.id, stack);
    }
    draw();
    const newest = [...stacks.values()].reduce((ms, stack) => Math.max(ms, stack.action_ms), 0);
    if (newest > changedMs && (await changes.refresh(stacks.size))) draw();
    changedMs = newest;
    return PAUSE_MS;
  }

  draw();
  repeat(signal, refresh).catch((error) => put(state, refusal(error)));
  return { title: "Stacks", element };
}

/**
 * Whether something in it does not go on by itself, though the rest may.
 * @param {Stack} stack
 */
const needs = ({ status, stuck, counts, drifted }) =>
  status === "failed" || stuck || counts.failed + counts.on_hold + drifted > 0;

/** @param {AuditEntry | undefined} change */
const by = (change) => (change?.by ? [" by ", name(change.by, "by")] : []);

/**
 * Texts by which stacks are put in order: they are made once, and compared often.
 * @param {string} order
 * @returns {(stack: Stack) => string}
 */
function ordering(order) {
  const byName = (/** @type {Stack} */ { namespace, name, id }) => `${namespace}\0${name}\0${id}`;
  const changed = (/** @type {Stack} */ it) => Math.max(it.action_ms, it.updated_ms, it.created_ms);
  if (order === "name") return byName;
  if (order === "changed")
    return (it) => `${String(Number.MAX_SAFE_INTEGER - changed(it)).padStart(16, "0")}${byName(it)}`;
  return (it) => `${needs(it) ? 0 : 1}${STATUSES.indexOf(it.status) + 1}${byName(it)}`;
}
