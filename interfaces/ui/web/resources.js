// The resources of a stack as a list, of which those are read that somebody looks for.

import { call } from "./api.js";
import { el, put } from "./dom.js";
import { hasDrifted } from "./drift.js";
import { repeat } from "./live.js";
import { refusal } from "./notice.js";
import { badge, PHASES } from "./phases.js";
import { remember, toResource } from "./route.js";
import { rows } from "./rows.js";
import { name, number, plain } from "./words.js";

/** @typedef {import("./types.js").Resource} Resource */

/** So many are read at first, and as many more whenever somebody comes to the end of the list. */
const PAGE = 300;
/** Between two readings while the stack changes: at least this, and so many times what the last one took. */
const [PAUSE_MS, SHARE] = [1000, 5];
/** No phase to the member, but people look for it among them. */
const DRIFTED = "drifted";

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function resourcesView({ ref, signal }) {
  const words = new URLSearchParams(location.search);
  const asked = {
    q: words.get("q") ?? "",
    phase: words.get("phase") ?? "",
    type: words.get("type") ?? "",
    in: words.get("in") ?? "",
  };
  /** @type {Resource[]} */
  let found = [];
  let page_token = "";
  let reading = new AbortController();
  let isReading = false;
  let hasChanged = false;

  const list = rows(
    { label: "Resources", key: (it) => it.name, row, height: () => (narrow.matches ? 84 : 44) },
    signal,
  );
  const narrow = matchMedia("(max-width: 700px)");
  /** @type {HTMLInputElement} */
  const search = el("input", {
    type: "search",
    "aria-label": "Name, or a part of it",
    placeholder: "Search by name",
    spellcheck: "false",
    input: () => ask({ q: search.value }),
  });
  search.value = asked.q;
  /** @type {HTMLSelectElement} */
  const phases = el(
    "select",
    { "aria-label": "Phase", change: () => ask({ phase: phases.value }) },
    el("option", { value: "" }, "All phases"),
    ...[...PHASES, DRIFTED].map((it) => el("option", { value: it }, plain(it))),
  );
  phases.value = asked.phase;
  const type = el("div", {});
  const state = el("p", { class: "hint", role: "status" });
  const element = el(
    "div",
    { class: "wide" },
    el("div", { class: "tools" }, search, phases, type),
    state,
    list.element,
  );

  /** @param {Partial<typeof asked>} more */
  function ask(more) {
    Object.assign(asked, more);
    remember(asked);
    again();
  }

  /** @param {Resource} it */
  function row(it) {
    return [
      el(
        "span",
        { class: "status" },
        hasDrifted(it)
          ? badge(DRIFTED)
          : badge(it.phase, it.action && it.phase === "in_flight" ? it.action : undefined),
      ),
      el("span", { class: "what" }, el("a", { href: toResource(ref, it.name) }, name(it.name))),
      el("span", { class: "kind" }, it.type),
      el("span", { class: "last", title: it.reason }, it.reason || el("bdi", {}, it.physical_id)),
    ];
  }

  function again() {
    reading.abort();
    const mine = (reading = new AbortController()).signal;
    [found, page_token, isReading, hasChanged] = [[], "", false, true];
    put(
      type,
      asked.type || asked.in
        ? el(
            "button",
            { type: "button", click: () => ask({ type: "", in: "" }) },
            `Only ${asked.type || "these"}${asked.in ? ` in ${asked.in}` : ""} ×`,
          )
        : null,
    );
    repeat(mine, async () => {
      const began = Date.now();
      if (hasChanged && !isReading) {
        hasChanged = false;
        await read([], "", Math.max(PAGE, found.length), mine);
      }
      return Math.max(PAUSE_MS, SHARE * (Date.now() - began));
    }).catch((error) => put(state, refusal(error)));
  }

  /**
   * @param {Resource[]} before
   * @param {string} token where those end
   * @param {number} wanted
   * @param {AbortSignal} mine
   */
  async function read(before, token, wanted, mine) {
    const next = [...before];
    isReading = true;
    try {
      do {
        const request = {
          stack: ref,
          brief: true,
          page_size: wanted - next.length,
          page_token: token,
          types: asked.type ? [asked.type] : [],
          phases: asked.phase && asked.phase !== DRIFTED ? [asked.phase] : [],
          drifted: asked.phase === DRIFTED,
          name_contains: asked.q.trim(),
          place: asked.in,
        };
        const page = await call("Resources/List", request, mine);
        next.push(...page.resources);
        token = page.next_page_token;
      } while (token && next.length < wanted);
    } catch (error) {
      hasChanged = true;
      throw error;
    } finally {
      if (!mine.aborted) isReading = false;
    }
    if (mine.aborted) return;
    [found, page_token] = [next, token];
    list.set(found);
    const said = token ? `The first ${number(found.length)}` : `${number(found.length)} found`;
    put(state, found.length === 0 ? "No resource is like this." : said);
  }

  addEventListener(
    "scroll",
    () => {
      const isNear = list.element.getBoundingClientRect().bottom < innerHeight + 1000;
      if (!page_token || !isNear || isReading) return;
      // After a failure all is read again, which tells what is wrong.
      read(found, page_token, found.length + PAGE, reading.signal).catch(() => {});
    },
    { passive: true, signal },
  );
  signal.addEventListener("abort", () => reading.abort(), { once: true });
  again();
  const changed = () => void (hasChanged = true);
  return { element, changed, happened: changed };
}
