// A change of a stack, from the template to the plan that somebody approves.

import { change, CallError, call, stream, wordsOf } from "./api.js";
import { documents } from "./documents.js";
import { el, put } from "./dom.js";
import { insist } from "./live.js";
import { notice, patiently } from "./notice.js";
import { declaredIn, parameterFields } from "./parameters.js";
import { planned } from "./plan.js";
import { problemList } from "./problems.js";
import { declared } from "./revisions.js";
import { go, toStack } from "./route.js";
import { author, may, ownNamespaces } from "./session.js";
import { submission, wholeText } from "./submission.js";
import { parse } from "./words.js";

/** @typedef {import("./types.js").PreviewSummary} PreviewSummary */
/** @typedef {import("./types.js").PreviewResource} PreviewResource */
/** @typedef {import("./types.js").Problem} Problem */
/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {{namespace: string, name: string}} Ref */

/** After the last key. */
const PAUSE_MS = 700;
/** Of a larger stack one writes down only what is to change. */
const LARGE = 3000;
/** Changes of a plan that are kept to be shown. */
const SHOWN = 2000;

/**
 * What was written and not submitted, for whoever only had a look at something else.
 * @type {Map<string, import("./documents.js").Document[]>}
 */
const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

const FIRST = `heat_template_version: 2021-04-16

resources:
  hello:
    type: OS::Heat::Value
    properties:
      value: world
`;
const PATCH = `# What is named here is set as it stands here; everything else stays as it is.
resources: {}
# Names of resources that go:
remove: []
`;

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function changeView({ ref, signal }) {
  if (!may("operator", ref.namespace))
    return { element: el("p", { class: "empty" }, "Only an operator can change this stack.") };
  return { element: form(ref, signal) };
}

/**
 * The page of a new stack.
 * @param {AbortSignal} signal
 */
export function changePage(signal) {
  const element = el(
    "div",
    { class: "page" },
    el("div", { class: "head" }, el("h1", { tabindex: "-1" }, "New stack")),
    form(null, signal),
  );
  return { title: "New stack", element };
}

/**
 * Gives what would be created its properties. Only a preview in full has them, which can't be the plan: it counts groups as resources.
 * @param {PreviewResource[]} items
 * @param {object[]} messages
 * @param {AbortSignal} signal
 */
async function addValues(items, messages, signal) {
  const created = new Map(items.filter((it) => it.action === "create").map((it) => [it.name, it]));
  for await (const { resource } of stream("Stacks/Preview", messages, signal)) {
    const item = created.get(resource?.name);
    if (!item || !resource.values_json) continue;
    item.changes = Object.entries(parse(resource.values_json))
      .filter(([, it]) => it !== null)
      .map(([property, it]) => ({
        property,
        before: "",
        after: JSON.stringify(it),
        unknown: false,
        hidden: false,
      }));
  }
}

/**
 * @param {Ref | null} old the stack, if there is one already
 * @param {AbortSignal} signal
 */
function form(old, signal) {
  let isPatch = false;
  let timer = 0;
  /** Counts the times that texts were put into the editor: only the last of them counts. */
  let loads = 0;
  /** Counts the edits: an answer about an earlier text says nothing any more. */
  let edits = 0;
  /** @type {{summary: PreviewSummary, messages: (request_id: string) => object[]} | null} */
  let plan = null;

  const namespace = ownNamespaces()?.find((it) => may("operator", it)) ?? "default";
  const inNamespace = el("input", {
    id: "namespace",
    type: "text",
    autocomplete: "off",
    spellcheck: "false",
    input: edited,
  });
  const called = el("input", {
    id: "name",
    type: "text",
    autocomplete: "off",
    spellcheck: "false",
    required: true,
    input: edited,
  });
  inNamespace.value = old?.namespace ?? namespace;
  called.value = old?.name ?? "";
  const texts = documents(edited);
  const fields = parameterFields(edited);
  const failure = el(
    "select",
    { id: "failure", change: edited },
    ...[
      ["", old ? "As it is now" : "Go on with the others"],
      ["ON_FAILURE_CONTINUE", old ? "Go on with the others" : ""],
      ["ON_FAILURE_HALT", "Start nothing new"],
      ["ON_FAILURE_ROLLBACK", "Go back to the last settled revision"],
    ]
      .filter(([, text]) => text)
      .map(([value, text]) => el("option", { value }, text)),
  );
  const problems = el("div", { class: "found", role: "status" });
  const preview = el("button", { type: "button", class: "main", disabled: true, click: show }, "Preview");
  const result = el("section", { class: "plan", "aria-label": "Plan", tabindex: "-1" });

  /**
   * What goes over the wire.
   * @param {string} request_id
   */
  function messages(request_id) {
    const { parameters, clear_parameters } = fields.changed();
    const header = {
      request_id,
      by: author(),
      namespace: inNamespace.value.trim(),
      name: called.value.trim(),
      verb: isPatch ? "VERB_PATCH" : old ? "VERB_UPDATE" : "VERB_CREATE",
      parameters,
      ...(old && !isPatch ? { keep_absent: true, clear_parameters } : {}),
      ...(failure.value ? { options: { on_failure: failure.value } } : {}),
    };
    return { header, texts: texts.texts(!old) };
  }

  /** What was shown is no longer what would be done. */
  function edited() {
    if (texts.all().length === 0) return;
    drafts.set(keyOf(), texts.all());
    look();
  }

  function forgetPlan() {
    plan = null;
    edits++;
    put(result);
    clearTimeout(timer);
  }

  function look() {
    forgetPlan();
    timer = window.setTimeout(validate, PAUSE_MS);
    if (!isPatch) fields.set(declaredIn(texts.template()));
  }

  async function validate() {
    // A patch means nothing without its stack: a preview tells what is wrong with it.
    if (isPatch || signal.aborted) return;
    const mine = edits;
    try {
      const found = await problemsNow();
      if (mine === edits) tell(found);
    } catch (error) {
      // What was said of an earlier text must not stand for this one.
      if (mine !== edits) return;
      texts.mark([]);
      put(problems, el("p", { class: "problem" }, wordsOf(error)));
    }
  }

  /** @returns {Promise<Problem[]>} */
  async function problemsNow() {
    const { header, texts: given } = messages("");
    const asked = submission({ ...header, name: header.name || "new" }, given);
    if (!old) return (await call("Stacks/Validate", asked, signal)).problems;
    // Only a preview knows the parameters and environments that the stack has already.
    try {
      for await (const { summary } of stream("Stacks/Preview", asked, signal)) return summary.warnings;
      return [];
    } catch (error) {
      if (error instanceof CallError && error.problems.length > 0) return error.problems;
      throw error;
    }
  }

  /** @param {Problem[]} found */
  function tell(found) {
    texts.mark(found);
    put(problems, problemList(found, texts));
  }

  async function show() {
    clearTimeout(timer);
    if (!called.value.trim()) return void called.reportValidity();
    preview.disabled = true;
    put(result, el("p", { class: "hint" }, "Looking what would change"));
    const mine = edits;
    const { header, texts: given } = messages("");
    /** @type {PreviewSummary | null} */
    let summary = null;
    /** @type {PreviewResource[]} */
    const items = [];
    try {
      for await (const { summary: told, resource } of stream(
        "Stacks/Preview",
        submission(header, given),
        signal,
      )) {
        if (told) summary = told;
        if (resource && resource.action !== "unchanged" && items.length < SHOWN) items.push(resource);
      }
      if (!summary) return;
      const all = summary.create + summary.update + summary.replace + summary.delete + summary.unchanged;
      if (summary.create > 0 && all <= LARGE && !isPatch)
        await addValues(items, submission({ ...header, in_full: true }, given), signal);
      if (mine !== edits) return;
      const { plan_id, base_revision } = summary;
      plan = {
        summary,
        messages: (request_id) =>
          submission({ ...header, request_id, plan_id, ...(old ? { base_revision } : {}) }, given),
      };
      tell(summary.warnings);
      put(result, ...planned(summary, items, !old, submit));
      result.focus();
    } catch (error) {
      if (mine !== edits) return;
      put(result);
      refused(error);
    } finally {
      preview.disabled = texts.all().length === 0;
      if (document.activeElement === document.body) preview.focus({ preventScroll: true });
    }
  }

  /** @param {unknown} error */
  function refused(error) {
    if (signal.aborted) return;
    if (error instanceof CallError && error.problems.length > 0) tell(error.problems);
    else put(problems, el("p", { class: "problem", role: "alert" }, wordsOf(error)));
    problems.scrollIntoView({ block: "nearest" });
  }

  async function submit() {
    if (!plan) return;
    const { messages } = plan;
    plan = null;
    const [key, stack] = [keyOf(), { namespace: inNamespace.value.trim(), name: called.value.trim() }];
    try {
      const { changed } = await patiently(change("Stacks/Submit", messages));
      drafts.delete(key);
      notice(changed ? "It is declared, and being made so." : "Nothing had to change.");
      // Whoever has gone to another page meanwhile stays there.
      if (!signal.aborted) go(toStack(stack));
    } catch (error) {
      if (signal.aborted) return notice(`${stack.name}: ${wordsOf(error)}`, true);
      const isStale = error instanceof CallError && ["plan_stale", "base_moved"].includes(error.reason);
      if (isStale) await show();
      else forgetPlan();
      refused(error);
    }
  }

  /** @param {boolean} to */
  function setPatch(to) {
    isPatch = to;
    patch.setAttribute("aria-pressed", String(to));
    whole.setAttribute("aria-pressed", String(!to));
    fields.element.hidden = to;
    put(problems);
    forgetPlan();
    load().catch(refused);
  }
  const whole = el(
    "button",
    { type: "button", "aria-pressed": "true", click: () => setPatch(false) },
    "Whole template",
  );
  const patch = el(
    "button",
    { type: "button", "aria-pressed": "false", click: () => setPatch(true) },
    "Only a part",
  );

  /** Where what somebody has begun to write is kept. */
  const keyOf = () => (old ? `${old.namespace}/${old.name}${isPatch ? " in part" : ""}` : "");

  async function load() {
    const mine = ++loads;
    const draft = drafts.get(keyOf());
    // A patch that stayed in the editor meanwhile would be taken for the whole template.
    texts.clear();
    preview.disabled = true;
    if (old && !isPatch) {
      const [stack, template, exported] = await Promise.all([
        call("Stacks/Show", old, signal),
        draft ? "" : wholeText("Stacks/Template", old, signal),
        draft ? null : declared(old, 0, signal),
      ]);
      if (mine !== loads) return;
      if (draft) texts.restore(draft);
      else texts.set("template", template, exported?.files ?? {}, false);
      fields.set(declaredIn(texts.template()), stack.parameters);
    } else if (draft) texts.restore(draft);
    else texts.set(isPatch ? "patch.yaml" : "stack.yaml", isPatch ? PATCH : FIRST, {}, true);
    preview.disabled = false;
    if (!old) return look();
    put(
      problems,
      draft
        ? el(
            "p",
            { class: "hint" },
            "This is what you had begun to write. ",
            el("button", { type: "button", class: "link", click: discard }, "Discard it"),
          )
        : null,
    );
  }

  function discard() {
    drafts.delete(keyOf());
    fields.clear();
    forgetPlan();
    load().catch(refused);
  }

  async function begin() {
    const stack = old ? /** @type {Stack} */ (await call("Stacks/Show", old, signal)) : null;
    // Somebody may have chosen already.
    if (loads === 0) setPatch((stack?.counts.total ?? 0) > LARGE);
  }
  insist(signal, begin).catch(refused);

  return el(
    "div",
    { class: "change" },
    old
      ? el("div", { class: "choices", role: "group", "aria-label": "What you write" }, whole, patch)
      : el(
          "div",
          { class: "fields" },
          el("div", { class: "field" }, el("label", { for: "name" }, "Name"), called),
          el("div", { class: "field" }, el("label", { for: "namespace" }, "Namespace"), inNamespace),
        ),
    texts.element,
    problems,
    fields.element,
    el("div", { class: "field" }, el("label", { for: "failure" }, "If something fails"), failure),
    el("div", { class: "buttons" }, preview),
    result,
  );
}
