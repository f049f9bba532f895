// The Resources tab: a filterable list that loads more rows on demand.

import { moduleOf, withAddresses } from "./address.js";
import { call } from "./api.js";
import { el, render } from "./dom.js";
import { statusBadge } from "./drift.js";
import { count, number, displayLabel, prose, resourceName } from "./format.js";
import { poll } from "./live.js";
import { errorView } from "./notice.js";
import { badge, PHASES } from "./phases.js";
import { setQuery, toResource, toStack } from "./route.js";
import { rows } from "./rows.js";

/** @typedef {import("./types.js").Resource} Resource */
/** @typedef {Resource | {module: string}} Row a resource, or the heading of a Terraform module */

/** Number of resources loaded initially, and again whenever the user scrolls to the end. */
const PAGE_SIZE = 300;
/**
 * While the stack is changing, reloads are separated by a minimum delay and by a multiple of the last
 * reload's duration.
 */
const [MIN_RELOAD_MS, BACKOFF_FACTOR] = [1000, 5];
/** An extra option of the phase filter. Users look for drift here, although the API has no such phase. */
const DRIFTED = "drifted";

/**
 * Puts the resources of each Terraform module under a heading. Without modules, the list is unchanged.
 * @param {Resource[]} resources
 * @returns {Row[]}
 */
function groupByModule(resources) {
  /** @type {Map<string, Resource[]>} */
  const groups = new Map();
  for (const it of resources) {
    const module = moduleOf(it.name);
    if (!groups.get(module)?.push(it)) groups.set(module, [it]);
  }
  if (![...groups.keys()].some(Boolean)) return resources;
  return [...groups.keys()].sort().flatMap((module) => [{ module }, ...(groups.get(module) ?? [])]);
}

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function resourcesView({ ref, signal }) {
  const query = new URLSearchParams(location.search);
  const filters = {
    q: query.get("q") ?? "",
    phase: query.get("phase") ?? "",
    type: query.get("type") ?? "",
    in: query.get("in") ?? "",
  };
  /** @type {Resource[]} */
  let found = [];
  let page_token = "";
  let reading = new AbortController();
  let isReading = false;
  let hasChanged = false;

  const list = rows(
    {
      label: "Resources",
      key: (/** @type {Row} */ it) => ("module" in it ? `${it.module}/` : it.name),
      row: (it) => ("module" in it ? heading(it.module) : row(it)),
      height: () => (narrow.matches ? 84 : 44),
    },
    signal,
  );
  const narrow = matchMedia("(max-width: 700px)");
  /** @type {HTMLInputElement} */
  const search = el("input", {
    type: "search",
    "aria-label": "Search by name",
    placeholder: "Search by name",
    spellcheck: "false",
    input: () => setFilters({ q: search.value }),
  });
  search.value = filters.q;
  /** @type {HTMLSelectElement} */
  const phases = el(
    "select",
    { "aria-label": "Phase", change: () => setFilters({ phase: phases.value }) },
    el("option", { value: "" }, "All phases"),
    ...[...PHASES, DRIFTED].map((it) => el("option", { value: it }, displayLabel(it))),
  );
  phases.value = filters.phase;
  const type = el("div", {});
  const state = el("p", { class: "hint", role: "status" });
  const element = el(
    "div",
    { class: "wide" },
    el("div", { class: "tools" }, search, phases, type),
    state,
    list.element,
  );

  /** @param {Partial<typeof filters>} changes */
  function setFilters(changes) {
    Object.assign(filters, changes);
    setQuery(filters);
    reload();
  }

  /** @param {string} module */
  function heading(module) {
    if (!module) return [el("span", { class: "module" }, "Root module")];
    const click = (/** @type {Event} */ event) => (event.preventDefault(), setFilters({ in: module }));
    const href = `${toStack(ref, "resources")}?${new URLSearchParams({ in: module })}`;
    return [el("span", { class: "module" }, el("a", { href, click }, resourceName(module)))];
  }

  /** @param {Resource} resource */
  function row(resource) {
    const module = moduleOf(resource.name);
    const label = resourceName(module ? resource.name.slice(module.length + 1) : resource.name);
    const reason = withAddresses(resource.reason);
    return [
      el(
        "span",
        { class: "status" },
        statusBadge(
          resource,
          resource.phase,
          resource.action && resource.phase === "in_flight" ? resource.action : undefined,
        ),
      ),
      el("span", { class: "sync" }, resource.sync ? badge(resource.sync) : null),
      el("span", { class: "row-title" }, el("a", { href: toResource(ref, resource.name) }, label)),
      el("span", { class: "kind" }, resource.type),
      el("span", { class: "last", title: reason }, prose(reason) ?? el("bdi", {}, resource.physical_id)),
    ];
  }

  function reload() {
    reading.abort();
    const readSignal = (reading = new AbortController()).signal;
    [found, page_token, isReading, hasChanged] = [[], "", false, true];
    render(
      type,
      filters.type || filters.in
        ? el(
            "button",
            { type: "button", click: () => setFilters({ type: "", in: "" }) },
            `Filter: ${filters.type || "resources"}${filters.in ? ` in ${withAddresses(filters.in)}` : ""} ×`,
          )
        : null,
    );
    poll(readSignal, async () => {
      const startedAt = Date.now();
      if (hasChanged && !isReading) {
        hasChanged = false;
        await read([], "", Math.max(PAGE_SIZE, found.length), readSignal);
      }
      return Math.max(MIN_RELOAD_MS, BACKOFF_FACTOR * (Date.now() - startedAt));
    }).catch((error) => render(state, errorView(error)));
  }

  /**
   * @param {Resource[]} before
   * @param {string} token page token that follows `before`
   * @param {number} limit
   * @param {AbortSignal} readSignal
   */
  async function read(before, token, limit, readSignal) {
    const next = [...before];
    isReading = true;
    try {
      do {
        const request = {
          stack: ref,
          brief: true,
          page_size: limit - next.length,
          page_token: token,
          types: filters.type ? [filters.type] : [],
          phases: filters.phase && filters.phase !== DRIFTED ? [filters.phase] : [],
          drifted: filters.phase === DRIFTED,
          name_contains: filters.q.trim(),
          place: filters.in,
        };
        const page = await call("Resources/List", request, readSignal);
        next.push(...page.resources);
        token = page.next_page_token;
      } while (token && next.length < limit);
    } catch (error) {
      hasChanged = true;
      throw error;
    } finally {
      if (!readSignal.aborted) isReading = false;
    }
    if (readSignal.aborted) return;
    [found, page_token] = [next, token];
    list.set(groupByModule(found));
    const summary = token
      ? `Showing the first ${number(found.length)}`
      : `${count(found.length, "resource")} found`;
    render(state, found.length === 0 ? "No matching resources." : summary);
  }

  addEventListener(
    "scroll",
    () => {
      const isNear = list.element.getBoundingClientRect().bottom < innerHeight + 1000;
      if (!page_token || !isNear || isReading) return;
      // A failure triggers a full reload, which reports the error.
      read(found, page_token, found.length + PAGE_SIZE, reading.signal).catch(() => {});
    },
    { passive: true, signal },
  );
  signal.addEventListener("abort", () => reading.abort(), { once: true });
  reload();
  const changed = () => void (hasChanged = true);
  return { element, changed, onEvent: changed };
}
