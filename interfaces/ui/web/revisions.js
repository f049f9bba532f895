// Who changed a stack, what differs from now, and the way back.

import { call, change } from "./api.js";
import { changes } from "./changes.js";
import { ask } from "./dialog.js";
import { el, put } from "./dom.js";
import { insist } from "./live.js";
import { notice, refusal } from "./notice.js";
import { go, toStack } from "./route.js";
import { author, may } from "./session.js";
import { wholeText } from "./submission.js";
import { done, name, parse, time } from "./words.js";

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
        const title = `Going back to revision ${it.revision} would do this to the declaration:`;
        put(place, ...(await comparison(ref, it.revision, title, signal)));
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
    comparison(ref, to_revision, "This changes:", signal).then(
      (told) => put(found, ...told),
      (error) => put(found, refusal(error)),
    );
    ask({
      title: `Go back to revision ${to_revision}?`,
      body: [el("p", {}, "It is declared again as a new revision."), found],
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
  return parse(await wholeText("Stacks/Export", { ...ref, revision }, signal));
}

/**
 * @param {Ref} ref
 * @param {number} revision
 * @param {string} title stands above differences, if there are any
 * @param {AbortSignal} signal
 */
async function comparison(ref, revision, title, signal) {
  const items = await differences(ref, revision, signal);
  /** @type {Stack} */
  const { parameters } = await call("Stacks/Show", ref, signal);
  const hint = (/** @type {string} */ text) => el("p", { class: "hint" }, text);
  return [
    ...(items.length > 0 ? [hint(title), changes(items)] : [hint("No difference is seen.")]),
    // An export leaves them out.
    parameters.some((it) => it.hidden) && hint("The values of hidden parameters are not compared."),
  ];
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
  const parts = (it) => {
    const { resources = {}, parameters = {}, outputs = {}, ...sections } = it.template ?? {};
    const { parameters: values = {}, ...environment } = it.environment ?? {};
    return {
      resource: resources,
      parameter: parameters,
      value: values,
      output: outputs,
      // Conditions or a registry decide as much as the resources do.
      section: sections,
      environment,
      file: Object.fromEntries(Object.entries(it.files ?? {}).map(([name, content]) => [name, { content }])),
    };
  };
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
  const sides = [now, then].map((it) => new Map(Object.entries(it ?? {})));
  const names = [...new Set(sides.flatMap((it) => [...it.keys()]))];
  return names.flatMap((name) => {
    const [a, b] = sides.map((it) => it.get(name));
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
  if (!JSON.stringify(tree).startsWith("{")) return { value: JSON.stringify(tree) };
  const { properties = {}, ...rest } = /** @type {Tree} */ (tree);
  return Object.fromEntries(
    Object.entries({ ...rest, ...properties }).map(([key, it]) => [key, JSON.stringify(it)]),
  );
}
