// Who asked for what, from where: the newest first.

import { call } from "./api.js";
import { el, put } from "./dom.js";
import { toStack } from "./route.js";
import { ownNamespaces } from "./session.js";
import { clock, name, plain } from "./words.js";

/** @typedef {import("./types.js").AuditEntry} AuditEntry */

const ASKED = 50;

/** @param {AbortSignal} signal */
export function audit(signal) {
  /** @type {AuditEntry[]} */
  let entries = [];
  let next = 0;
  let known = -1;
  let wantsEarlier = false;
  const [namespace] = ownNamespaces() ?? [];
  const scope = namespace === undefined ? { all_namespaces: true } : { namespace };
  const list = el("ol", { class: "events" });
  const earlier = () => ((wantsEarlier = true), load(next));
  const more = el("button", { type: "button", hidden: true, click: earlier }, "Earlier ones");
  const element = el("section", { class: "panel" }, el("h2", {}, "Who asked for what"), list, more);

  /** @param {number} before_index */
  async function load(before_index) {
    const page = await call("Cluster/Audit", { ...scope, before_index, page_size: ASKED }, signal);
    const ids = new Set(page.entries.map((/** @type {AuditEntry} */ it) => it.index));
    const others = entries.filter((it) => !ids.has(it.index));
    // The list begins anew rather than have a gap, or grow for as long as the page is open.
    const isAnew = before_index === 0 && (others.length === entries.length || !wantsEarlier);
    entries = [...(isAnew ? [] : others), ...page.entries].sort((a, b) => b.index - a.index);
    if (isAnew || before_index > 0) next = page.next_before_index;
    more.hidden = next === 0;
    put(list, ...entries.map(row));
  }

  /** @param {AuditEntry} it */
  function row(it) {
    const stack = it.stack
      ? el(
          "a",
          { href: toStack({ namespace: it.namespace, name: it.stack }) },
          name(it.namespace === "default" ? it.stack : `${it.namespace}/${it.stack}`),
        )
      : null;
    return el(
      "li",
      { "data-key": it.index },
      clock(it.time_ms),
      el(
        "div",
        {},
        el("span", { class: "kind" }, plain(it.action)),
        " ",
        stack,
        it.about && stack ? " / " : null,
        it.about ? name(it.about) : null,
        it.by ? el("span", { class: "by" }, " by ", name(it.by, "by")) : null,
      ),
    );
  }

  return {
    element,
    /**
     * Only if something was written since.
     * @param {number} index
     */
    async refresh(index) {
      if (index === known) return;
      await load(0);
      known = index;
    },
  };
}
