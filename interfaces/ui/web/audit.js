// The audit log panel, newest entry first.

import { call } from "./api.js";
import { el, render } from "./dom.js";
import { clock, name, displayLabel } from "./format.js";
import { toStack } from "./route.js";
import { ownNamespaces } from "./session.js";

/** @typedef {import("./types.js").AuditEntry} AuditEntry */

const PAGE_SIZE = 50;

/** @param {AbortSignal} signal */
export function audit(signal) {
  /** @type {AuditEntry[]} */
  let entries = [];
  let next = 0;
  let loadedIndex = -1;
  let hasLoadedOlder = false;
  const [namespace] = ownNamespaces() ?? [];
  const scope = namespace === undefined ? { all_namespaces: true } : { namespace };
  const list = el("ol", { class: "events" });
  const loadOlder = () => ((hasLoadedOlder = true), load(next));
  const loadMoreButton = el(
    "button",
    { type: "button", hidden: true, click: loadOlder },
    "Load older entries",
  );
  const element = el("section", { class: "panel" }, el("h2", {}, "Audit log"), list, loadMoreButton);

  /** @param {number} before_index */
  async function load(before_index) {
    const page = await call("Cluster/Audit", { ...scope, before_index, page_size: PAGE_SIZE }, signal);
    const ids = new Set(page.entries.map((/** @type {AuditEntry} */ it) => it.index));
    const others = entries.filter((it) => !ids.has(it.index));
    // Reset the list if merging would leave a gap, or let the list grow for as long as the page is open.
    const shouldReset = before_index === 0 && (others.length === entries.length || !hasLoadedOlder);
    entries = [...(shouldReset ? [] : others), ...page.entries].sort((a, b) => b.index - a.index);
    if (shouldReset || before_index > 0) next = page.next_before_index;
    loadMoreButton.hidden = next === 0;
    render(list, ...entries.map(row));
  }

  /** @param {AuditEntry} entry */
  function row(entry) {
    const stack = entry.stack
      ? el(
          "a",
          { href: toStack({ namespace: entry.namespace, name: entry.stack }) },
          name(entry.namespace === "default" ? entry.stack : `${entry.namespace}/${entry.stack}`),
        )
      : null;
    return el(
      "li",
      { "data-key": entry.index },
      clock(entry.time_ms),
      el(
        "div",
        {},
        el("span", { class: "kind" }, displayLabel(entry.action)),
        " ",
        stack,
        entry.about && stack ? " / " : null,
        entry.about ? name(entry.about) : null,
        entry.by ? el("span", { class: "by" }, " by ", name(entry.by, "by")) : null,
      ),
    );
  }

  return {
    element,
    /**
     * Reloads the entries if the Raft log index has changed.
     * @param {number} index
     */
    async refresh(index) {
      if (index === loadedIndex) return;
      await load(0);
      loadedIndex = index;
    },
  };
}
