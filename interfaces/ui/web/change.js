// The form for creating or updating a stack: edit the template, preview the plan, and apply it.

import { CallError, call, errorMessage } from "./api.js";
import { documents } from "./documents.js";
import { el, render } from "./dom.js";
import { prose } from "./format.js";
import { retry } from "./live.js";
import { notice } from "./notice.js";
import { declaredParameters, parameterFields } from "./parameters.js";
import { renderPlan } from "./plan.js";
import { applyPlan, fetchPlan, isStale, REVIEW_MESSAGE, STALE_MESSAGE, withRefresh } from "./planning.js";
import { problemList } from "./problems.js";
import { fetchExport } from "./revisions.js";
import { navigate, toStack } from "./route.js";
import { hasRole, ownNamespaces } from "./session.js";
import { submission, downloadText } from "./submission.js";

/** @typedef {import("./planning.js").PlanRequest} PlanRequest */
/** @typedef {import("./types.js").Problem} Problem */
/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {{namespace: string, name: string}} Ref */

/** Delay between the last keystroke and validation. */
const DEBOUNCE_MS = 700;
/** Stacks with more resources than this open in patch mode. */
const LARGE_STACK_RESOURCES = 3000;

/**
 * Unsubmitted drafts, preserved while the user visits other pages.
 * @type {Map<string, import("./documents.js").Document[]>}
 */
const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

const STARTER_TEMPLATE = `heat_template_version: 2021-04-16

resources:
  hello:
    type: OS::Heat::Value
    properties:
      value: world
`;
const STARTER_PATCH = `# Resources to add or redefine. Resources that are not listed stay unchanged.
resources: {}
# Names of resources to delete:
remove: []
`;

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function changeView({ ref, stack, signal }) {
  const operations = stack()?.operations ?? [];
  if (operations.length > 0 && !operations.includes("apply_template")) {
    const advice = "This stack has no template. To change the stack, run `anneal apply` in its directory.";
    return { element: el("p", { class: "empty" }, prose(advice)) };
  }
  if (!hasRole("operator", ref.namespace))
    return { element: el("p", { class: "empty" }, "Editing this stack requires the operator role.") };
  return { element: form(ref, signal) };
}

/**
 * Renders the "New stack" page.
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
 * @param {Ref | null} existing the stack to update, or `null` to create a stack
 * @param {AbortSignal} signal
 */
function form(existing, signal) {
  let isPatch = false;
  let timer = 0;
  /** Incremented on each load into the editor, so that only the latest load takes effect. */
  let loads = 0;
  /** Incremented on each edit, so that responses for an older version are ignored. */
  let edits = 0;
  /** @type {import("./planning.js").Plan | null} */
  let plan = null;

  const namespace = ownNamespaces()?.find((it) => hasRole("operator", it)) ?? "default";
  const namespaceInput = el("input", {
    id: "namespace",
    type: "text",
    autocomplete: "off",
    spellcheck: "false",
    input: edited,
  });
  const nameInput = el("input", {
    id: "name",
    type: "text",
    autocomplete: "off",
    spellcheck: "false",
    required: true,
    input: edited,
  });
  namespaceInput.value = existing?.namespace ?? namespace;
  nameInput.value = existing?.name ?? "";
  const texts = documents(edited);
  const fields = parameterFields(edited);
  const failure = el(
    "select",
    { id: "failure", change: edited },
    ...[
      ["", existing ? "Keep the current setting" : "Continue with other resources"],
      ["ON_FAILURE_CONTINUE", existing ? "Continue with other resources" : ""],
      ["ON_FAILURE_HALT", "Halt: start no new actions"],
      ["ON_FAILURE_ROLLBACK", "Undo the failed change"],
    ]
      .filter(([, text]) => text)
      .map(([value, text]) => el("option", { value }, text)),
  );
  const problems = el("div", { class: "found", role: "status" });
  const preview = el(
    "button",
    { type: "button", class: "main", disabled: true, click: () => showPlan(planRequest()) },
    "Show plan",
  );
  const result = el("section", { class: "plan", "aria-label": "Plan", tabindex: "-1" });

  /**
   * Builds the submission header and documents from the form.
   * @returns {PlanRequest}
   */
  function planRequest() {
    const { parameters, clear_parameters } = fields.changed();
    const header = {
      namespace: namespaceInput.value.trim(),
      name: nameInput.value.trim(),
      verb: isPatch ? "VERB_PATCH" : existing ? "VERB_UPDATE" : "VERB_CREATE",
      parameters,
      ...(existing && !isPatch ? { keep_absent: true, clear_parameters } : {}),
      ...(failure.value ? { options: { on_failure: failure.value } } : {}),
    };
    return { header, texts: texts.texts(!existing) };
  }

  /** Saves the draft and invalidates the displayed plan. */
  function edited() {
    if (texts.all().length === 0) return;
    drafts.set(draftKey(), texts.all());
    scheduleValidation();
  }

  function clearPlan() {
    plan = null;
    edits++;
    render(result);
    clearTimeout(timer);
  }

  function scheduleValidation() {
    clearPlan();
    timer = window.setTimeout(validate, DEBOUNCE_MS);
    if (!isPatch) fields.set(declaredParameters(texts.template()));
  }

  async function validate() {
    // A patch cannot be validated on its own. Its errors are reported by the preview.
    if (isPatch || signal.aborted) return;
    const generation = edits;
    try {
      const diagnostics = await fetchProblems();
      if (generation === edits) showProblems(diagnostics);
    } catch (error) {
      // Replace the diagnostics of the previous version, which no longer apply.
      if (generation !== edits) return;
      texts.mark([]);
      render(problems, el("p", { class: "problem" }, prose(errorMessage(error))));
    }
  }

  /** @returns {Promise<Problem[]>} */
  async function fetchProblems() {
    const { header, texts: sources } = planRequest();
    const request = submission({ ...header, name: header.name || "new" }, sources);
    // With `keep_absent`, validation includes the stack's stored parameters and environments.
    return (await call("Stacks/Validate", request, signal)).problems;
  }

  /** @param {Problem[]} diagnostics */
  function showProblems(diagnostics) {
    texts.mark(diagnostics);
    render(problems, problemList(diagnostics, texts));
  }

  /**
   * @param {PlanRequest} request
   * @param {string} [warning] shown beside the apply button
   */
  async function showPlan(request, warning = "") {
    if (!nameInput.value.trim()) return void nameInput.reportValidity();
    clearPlan();
    preview.disabled = true;
    render(result, el("p", { class: "hint" }, "Planning…"));
    const generation = edits;
    try {
      const fetched = await fetchPlan(request, signal);
      if (generation !== edits) return;
      plan = fetched;
      showProblems(plan.summary.warnings);
      const apply = el(
        "button",
        { type: "button", class: plan.destructive > 0 ? "destructive" : "main", click: submit },
        existing ? "Apply plan" : "Create stack",
      );
      render(
        result,
        el("h2", {}, "Plan"),
        ...renderPlan(plan, () => showPlan(withRefresh(request))),
        el("div", { class: "buttons approve" }, apply, el("p", { class: "problem", role: "alert" }, warning)),
      );
      result.focus();
    } catch (error) {
      if (generation !== edits) return;
      render(result);
      showError(error);
    } finally {
      preview.disabled = texts.all().length === 0;
      if (document.activeElement === document.body) preview.focus({ preventScroll: true });
    }
  }

  /** @param {unknown} error */
  function showError(error) {
    if (signal.aborted) return;
    if (error instanceof CallError && error.problems.length > 0) showProblems(error.problems);
    else render(problems, el("p", { class: "problem", role: "alert" }, prose(errorMessage(error))));
    problems.scrollIntoView({ block: "nearest" });
  }

  async function submit() {
    if (!plan) return;
    const approved = plan;
    plan = null;
    const [key, stack, generation] = [draftKey(), approved.request.header, edits];
    try {
      const review = await applyPlan(approved);
      drafts.delete(key);
      if (review) notice(REVIEW_MESSAGE);
      else notice(approved.summary.has_changes ? "Plan submitted. Applying changes." : "No changes.");
      // Do not redirect a user who has already navigated away.
      if (!signal.aborted) navigate(review ?? toStack(stack));
    } catch (error) {
      if (signal.aborted) return notice(`${stack.name}: ${errorMessage(error)}`, true);
      if (isStale(error) && generation === edits) return showPlan(approved.request, STALE_MESSAGE);
      clearPlan();
      showError(error);
    }
  }

  /** @param {boolean} enabled */
  function setPatch(enabled) {
    isPatch = enabled;
    patch.setAttribute("aria-pressed", String(enabled));
    fullTemplateButton.setAttribute("aria-pressed", String(!enabled));
    fields.element.hidden = enabled;
    render(problems);
    clearPlan();
    load().catch(showError);
  }
  const fullTemplateButton = el(
    "button",
    { type: "button", "aria-pressed": "true", click: () => setPatch(false) },
    "Full template",
  );
  const patch = el(
    "button",
    { type: "button", "aria-pressed": "false", click: () => setPatch(true) },
    "Patch",
  );

  /** Returns the key of this form's entry in `drafts`. */
  const draftKey = () => (existing ? `${existing.namespace}/${existing.name}${isPatch ? " patch" : ""}` : "");

  async function load() {
    const generation = ++loads;
    const draft = drafts.get(draftKey());
    // Clear the editor first, or a leftover patch could be submitted as the full template.
    texts.clear();
    preview.disabled = true;
    if (existing && !isPatch) {
      const [stack, template, exported] = await Promise.all([
        call("Stacks/Show", existing, signal),
        draft ? "" : downloadText("Stacks/Template", existing, signal),
        draft ? null : fetchExport(existing, 0, signal),
      ]);
      if (generation !== loads) return;
      if (draft) texts.restore(draft);
      else texts.set("template", template, exported?.files ?? {}, false);
      fields.set(declaredParameters(texts.template()), stack.parameters);
    } else if (draft) texts.restore(draft);
    else
      texts.set(isPatch ? "patch.yaml" : "stack.yaml", isPatch ? STARTER_PATCH : STARTER_TEMPLATE, {}, true);
    preview.disabled = false;
    if (!existing) return scheduleValidation();
    render(
      problems,
      draft
        ? el(
            "p",
            { class: "hint" },
            "Restored your unsubmitted draft. ",
            el("button", { type: "button", class: "link", click: discard }, "Discard draft"),
          )
        : null,
    );
  }

  function discard() {
    drafts.delete(draftKey());
    fields.clear();
    clearPlan();
    load().catch(showError);
  }

  async function initialize() {
    const stack = existing ? /** @type {Stack} */ (await call("Stacks/Show", existing, signal)) : null;
    // The user may have selected a mode while the request was in flight.
    if (loads === 0) setPatch((stack?.counts.total ?? 0) > LARGE_STACK_RESOURCES);
  }
  retry(signal, initialize).catch(showError);

  return el(
    "div",
    { class: "change" },
    existing
      ? el("div", { class: "choices", role: "group", "aria-label": "Edit mode" }, fullTemplateButton, patch)
      : el(
          "div",
          { class: "fields" },
          el("div", { class: "field" }, el("label", { for: "name" }, "Name"), nameInput),
          el("div", { class: "field" }, el("label", { for: "namespace" }, "Namespace"), namespaceInput),
        ),
    texts.element,
    problems,
    fields.element,
    el("div", { class: "field" }, el("label", { for: "failure" }, "On failure"), failure),
    el("div", { class: "buttons" }, preview),
    result,
  );
}
