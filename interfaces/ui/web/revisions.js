// The Revisions tab: revision history, diffs against the current revision, and rollback.

import { call } from "./api.js";
import { changes } from "./changes.js";
import { el, render } from "./dom.js";
import { pastTense, name, parse, time } from "./format.js";
import { retry } from "./live.js";
import { errorView } from "./notice.js";
import { planRollback } from "./plan_dialog.js";
import { fetchRevisions, noteView, planView } from "./recorded.js";
import { mayRequest } from "./session.js";
import { downloadText } from "./submission.js";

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
  let shown = "";
  const list = el("ol", { class: "revisions", "aria-label": "Revisions, newest first" });
  const hint = el("p", { class: "hint" }, "Loading");

  async function load() {
    const revisions = await fetchRevisions(ref, {}, signal);
    hint.hidden = true;
    render(list, ...revisions.map(row));
  }

  /** @param {Revision} entry */
  function row(entry) {
    /** @param {() => Promise<import("./dom.js").Child[]>} content */
    const show = (content) => async () => {
      // Query the DOM, because a re-rendered row reuses its original elements.
      const container = /** @type {Element} */ (
        list.querySelector(`[data-key="${entry.revision}"] > [aria-live]`)
      );
      render(container, el("p", { class: "hint" }, "Loading…"));
      try {
        render(container, ...(await content()));
      } catch (error) {
        render(container, errorView(error));
      }
    };
    const title = `Rolling back to revision ${entry.revision} would make these changes to the definition:`;
    const compare = show(() => comparison(ref, entry.revision, title, signal));
    const showPlan = show(async () => {
      const found = await fetchRevisions(ref, { revision: entry.revision }, signal);
      return found.map((it) => (it.plan ? planView(it.plan) : null));
    });
    const description =
      entry.change === "rollback"
        ? `rolled back to ${entry.rollback_to ? `revision ${entry.rollback_to}` : "an empty stack"}`
        : pastTense(entry.change);
    const isOld = !entry.current && entry.change !== "delete";
    return el(
      "li",
      { "data-key": entry.revision },
      el(
        "div",
        { class: "line" },
        el("strong", {}, String(entry.revision)),
        el(
          "span",
          { class: "row-title" },
          description,
          " ",
          time(entry.time_ms),
          entry.by ? " by " : null,
          entry.by ? name(entry.by, "by") : null,
          entry.plan?.changes ? `: ${entry.plan.changes}` : null,
        ),
        entry.current ? el("span", { class: "mark" }, "current") : null,
        entry.is_unfinished && !entry.current ? el("span", { class: "mark" }, "unfinished") : null,
        entry.settled ? el("span", { class: "mark" }, "last settled") : null,
        entry.plan ? el("button", { type: "button", click: showPlan }, "Show plan") : null,
        isOld && stack()?.operations.includes("export_template")
          ? el("button", { type: "button", click: compare }, "Show diff")
          : null,
        isOld && mayRequest(stack(), "rollback")
          ? el("button", { type: "button", click: () => planRollback(ref, entry.revision) }, "Roll back…")
          : null,
      ),
      noteView(entry),
      el("div", { "aria-live": "polite" }),
    );
  }

  return {
    element: el("div", { class: "wide" }, hint, list),
    changed(/** @type {Stack} */ current) {
      const key = [current.revision, current.settled_revision, ...current.operations].join();
      if (key === shown) return;
      shown = key;
      if (current.status !== "deleted")
        retry(signal, load).catch((error) => signal.aborted || render(hint, errorView(error)));
    },
  };
}

/**
 * Fetches the exported definition of a stack revision.
 * @param {Ref} ref
 * @param {number} revision 0 for the current revision
 * @param {AbortSignal} signal
 * @returns {Promise<Tree>}
 */
export async function fetchExport(ref, revision, signal) {
  return parse(await downloadText("Stacks/Export", { ...ref, revision }, signal));
}

/**
 * @param {Ref} ref
 * @param {number} revision
 * @param {string} title shown above the differences, if any
 * @param {AbortSignal} signal
 */
async function comparison(ref, revision, title, signal) {
  const items = await differences(ref, revision, signal);
  /** @type {Stack} */
  const { parameters } = await call("Stacks/Show", ref, signal);
  const hint = (/** @type {string} */ text) => el("p", { class: "hint" }, text);
  return [
    ...(items.length > 0 ? [hint(title), changes(items)] : [hint("No differences found.")]),
    // Exports omit the values of hidden parameters.
    parameters.some((it) => it.hidden) && hint("The values of hidden parameters are not compared."),
  ];
}

/**
 * Returns the changes from the current revision to `revision`.
 * @param {Ref} ref
 * @param {number} revision
 * @param {AbortSignal} signal
 * @returns {Promise<Item[]>}
 */
async function differences(ref, revision, signal) {
  const [current, target] = [await fetchExport(ref, 0, signal), await fetchExport(ref, revision, signal)];
  /** @param {Tree} it */
  const parts = (it) => {
    const { resources = {}, parameters = {}, outputs = {}, ...sections } = it.template ?? {};
    const { parameters: values = {}, ...environment } = it.environment ?? {};
    return {
      resource: resources,
      parameter: parameters,
      value: values,
      output: outputs,
      // Other sections, such as conditions or the resource registry, affect the result as much as resources
      // do.
      section: sections,
      environment,
      file: Object.fromEntries(Object.entries(it.files ?? {}).map(([name, content]) => [name, { content }])),
    };
  };
  const [a, b] = [parts(current), parts(target)];
  const kinds = /** @type {(keyof typeof a)[]} */ (Object.keys(a));
  return kinds.flatMap((kind) => compare(kind, a[kind], b[kind]));
}

/**
 * @param {string} kind
 * @param {Tree} current
 * @param {Tree} target
 * @returns {Item[]}
 */
function compare(kind, current, target) {
  const sides = [current, target].map((it) => new Map(Object.entries(it ?? {})));
  const names = [...new Set(sides.flatMap((it) => [...it.keys()]))];
  return names.flatMap((name) => {
    const [a, b] = sides.map((it) => it.get(name));
    if (JSON.stringify(a) === JSON.stringify(b)) return [];
    const type = kind === "resource" ? String((b ?? a)?.type ?? "") : kind;
    const action = a === undefined ? "create" : b === undefined ? "delete" : "update";
    const [before, after] = [flatten(a), flatten(b)];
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
 * Flattens a definition into a single map of its properties and other keys, with JSON-encoded values.
 * @param {unknown} tree
 * @returns {Record<string, string>}
 */
function flatten(tree) {
  if (tree === undefined) return {};
  if (!JSON.stringify(tree).startsWith("{")) return { value: JSON.stringify(tree) };
  const { properties = {}, ...rest } = /** @type {Tree} */ (tree);
  return Object.fromEntries(
    Object.entries({ ...rest, ...properties }).map(([key, it]) => [key, JSON.stringify(it)]),
  );
}
