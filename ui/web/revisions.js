// Who changed a stack, what differs from now, and the way back.

import { call, change, stream } from "./api.js";
import { changes } from "./changes.js";
import { ask } from "./dialog.js";
import { el, put } from "./dom.js";
import { insist } from "./live.js";
import { notice, refusal } from "./notice.js";
import { go, toStack } from "./route.js";
import { author, may } from "./session.js";
import { textOf } from "./submission.js";
import { done, name, time } from "./words.js";

/** @typedef {import("./types.js").Revision} Revision */
/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./changes.js").Item} Item */
/** @typedef {{namespace: string, name: string}} Ref */
/** @typedef {Record<string, any>} Tree */

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function revisionsView({ ref, stack, signal }) {
  let newest = -1;
  let settled = -1;
  const list = el("ol", { class: "revisions", "aria-label": "Revisions, the newest first" });
  const hint = el("p", { class: "hint" }, "Loading");

  async function load() {
    /** @type {Revision[]} */
    const revisions = [];
    let page_token = "";
    do {
      const page = await call("Stacks/History", { stack: ref, page_token }, signal);
      revisions.push(...page.revisions);
      page_token = page.next_page_token;
    } while (page_token);
    hint.hidden = true;
    put(list, ...revisions.reverse().map(row));
  }

  /** @param {Revision} it */
  function row(it) {
    const compare = async () => {
      // Looked up: a row that is drawn again keeps its first elements.
      const place = /** @type {Element} */ (list.querySelector(`[data-key="${it.revision}"] > [aria-live]`));
      put(place, el("p", { class: "hint" }, "Comparing"));
      try {
        const items = await differences(ref, it.revision, signal);
        const same = el("p", { class: "hint" }, "It declares the same as now.");
        const title = el(
          "p",
          { class: "hint" },
          `Going back to revision ${it.revision} would do this to the declaration:`,
        );
        put(place, ...(items.length > 0 ? [title, changes(items)] : [same]));
      } catch (error) {
        put(place, refusal(error));
      }
    };
    const what =
      it.change === "rollback"
        ? `back to ${it.rollback_to ? `revision ${it.rollback_to}` : "nothing"}`
        : done(it.change);
    const isOld = !it.current && it.change !== "delete";
    return el(
      "li",
      { "data-key": it.revision },
      el(
        "div",
        { class: "line" },
        el("strong", {}, String(it.revision)),
        el(
          "span",
          { class: "what" },
          what,
          " ",
          time(it.time_ms),
          it.by ? " by " : null,
          it.by ? name(it.by, "by") : null,
        ),
        it.current ? el("span", { class: "mark" }, "declared now") : null,
        it.settled ? el("span", { class: "mark" }, "settled last") : null,
        isOld ? el("button", { type: "button", click: compare }, "Compare with now") : null,
        isOld && may("operator", ref.namespace)
          ? el("button", { type: "button", click: () => back(it.revision) }, "Go back to it…")
          : null,
      ),
      el("div", { "aria-live": "polite" }),
    );
  }

  /** @param {number} to_revision */
  function back(to_revision) {
    const found = el("div", { class: "scrolls" }, el("p", { class: "hint" }, "Comparing"));
    const base_revision = stack()?.revision;
    differences(ref, to_revision, signal).then(
      (items) =>
        put(
          found,
          items.length > 0 ? changes(items) : el("p", { class: "hint" }, "It declares the same as now."),
        ),
      (error) => put(found, refusal(error)),
    );
    ask({
      title: `Go back to revision ${to_revision}?`,
      body: [el("p", {}, "It is declared again as a new revision. This changes:"), found],
      verb: "Go back",
      act: async () => {
        await change("Stacks/Rollback", (request_id) => ({
          ...ref,
          request_id,
          by: author(),
          to_revision,
          base_revision,
        }));
        notice(`${ref.name} goes back to revision ${to_revision}.`);
        go(toStack(ref));
      },
    });
  }

  return {
    element: el("div", { class: "wide" }, hint, list),
    changed(/** @type {Stack} */ now) {
      if (now.revision === newest && now.settled_revision === settled) return;
      [newest, settled] = [now.revision, now.settled_revision];
      if (now.status !== "deleted")
        insist(signal, load).catch((error) => signal.aborted || put(hint, refusal(error)));
    },
  };
}

/**
 * What a stack declared, as it can be exported.
 * @param {Ref} ref
 * @param {number} revision 0: now
 * @param {AbortSignal} signal
 * @returns {Promise<Tree>}
 */
export async function declared(ref, revision, signal) {
  const decoder = new TextDecoder();
  let text = "";
  for await (const chunk of stream("Stacks/Export", [{ ...ref, revision }], signal))
    text += decoder.decode(textOf(chunk.data), { stream: true });
  return JSON.parse(text);
}

/**
 * What an earlier revision declares otherwise.
 * @param {Ref} ref
 * @param {number} revision
 * @param {AbortSignal} signal
 * @returns {Promise<Item[]>}
 */
async function differences(ref, revision, signal) {
  const [now, then] = [await declared(ref, 0, signal), await declared(ref, revision, signal)];
  /** @param {Tree} it */
  const parts = (it) => ({
    resource: it.template?.resources ?? it.template?.Resources ?? {},
    parameter: it.template?.parameters ?? {},
    value: it.environment?.parameters ?? {},
    output: it.template?.outputs ?? {},
    file: Object.fromEntries(Object.entries(it.files ?? {}).map(([name, content]) => [name, { content }])),
  });
  const [a, b] = [parts(now), parts(then)];
  const kinds = /** @type {(keyof typeof a)[]} */ (Object.keys(a));
  return kinds.flatMap((kind) => compare(kind, a[kind], b[kind]));
}

/**
 * @param {string} kind
 * @param {Tree} now
 * @param {Tree} then
 * @returns {Item[]}
 */
function compare(kind, now, then) {
  const names = [...new Set([...Object.keys(now), ...Object.keys(then)])];
  return names.flatMap((name) => {
    const [a, b] = [now[name], then[name]];
    if (JSON.stringify(a) === JSON.stringify(b)) return [];
    const type = kind === "resource" ? String((b ?? a)?.type ?? "") : kind;
    const action = a === undefined ? "create" : b === undefined ? "delete" : "update";
    const [before, after] = [flat(a), flat(b)];
    const keys = [...new Set([...Object.keys(before), ...Object.keys(after)])].filter(
      (key) => before[key] !== after[key],
    );
    const changes = keys.map((property) => ({
      property,
      before: before[property] ?? "",
      after: after[property] ?? "",
      unknown: false,
      hidden: false,
    }));
    return [{ name, type, action, changes: action === "delete" ? [] : changes }];
  });
}

/**
 * Each property by itself; what else there is to say of a resource stands beside these.
 * @param {unknown} tree
 * @returns {Record<string, string>}
 */
function flat(tree) {
  if (tree === undefined) return {};
  if (typeof tree !== "object" || tree === null) return { value: JSON.stringify(tree) };
  const { properties = {}, ...rest } = /** @type {Tree} */ (tree);
  return Object.fromEntries(
    Object.entries({ ...rest, ...properties }).map(([key, it]) => [key, JSON.stringify(it)]),
  );
}
