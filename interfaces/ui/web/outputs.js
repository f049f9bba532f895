// The Outputs tab: a stack's outputs, parameters, options and template.

import { call } from "./api.js";
import { el, render } from "./dom.js";
import { duration, name, output as renderOutput, displayLabel, prose, value } from "./format.js";
import { retry } from "./live.js";
import { errorView } from "./notice.js";
import { hasRole } from "./session.js";
import { downloadText } from "./submission.js";

/** @typedef {import("./types.js").Stack} Stack */

/** Maximum number of template characters to display. The download is always complete. */
const MAX_TEMPLATE_CHARACTERS = 200_000;
/** Above this many resources, the template may be many megabytes and is loaded only on request. */
const LARGE_STACK_RESOURCES = 3000;

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function outputsView({ ref, signal }) {
  let revision = -1;
  let status = "";
  let show_secrets = false;
  /** Object URL for downloading the template. */
  let downloadUrl = "";
  signal.addEventListener("abort", () => URL.revokeObjectURL(downloadUrl), { once: true });
  const values = el("div", {});
  const template = el("div", { hidden: "" });

  const load = () =>
    retry(signal, async () => {
      const request = { ...ref, show_secrets };
      const stack = await call("Stacks/Show", request, signal);
      // A Terraform configuration is shown in the Source tab instead.
      template.hidden = Boolean(stack.language);
      // A late response must not reveal secrets that the user has hidden in the meantime.
      if (request.show_secrets === show_secrets) render(values, ...tables(stack));
    }).catch((error) => render(values, errorView(error)));

  /** @param {Stack} stack */
  function tables({ outputs, parameters, namespace, options, language }) {
    const hasSecrets = outputs.some((it) => it.hidden || it.sensitive) || parameters.some((it) => it.hidden);
    const toggle = () => ((show_secrets = !show_secrets), load());
    const table = (
      /** @type {string} */ title,
      /** @type {string[]} */ headers,
      /** @type {HTMLElement[]} */ rows,
    ) =>
      rows.length === 0
        ? el("p", { class: "hint" }, `No ${title.toLowerCase()}.`)
        : el(
            "div",
            { class: "scrolls" },
            el(
              "table",
              {},
              el("thead", {}, el("tr", {}, ...headers.map((it) => el("th", { scope: "col" }, it)))),
              el("tbody", {}, ...rows),
            ),
          );
    const output = (/** @type {import("./types.js").Output} */ it) =>
      el(
        "tr",
        { "data-key": it.name },
        el("th", { scope: "row" }, name(it.name)),
        el(
          "td",
          {},
          it.error
            ? el("span", { class: "absent" }, prose(it.error))
            : renderOutput(it.json, it.sensitive && !show_secrets),
        ),
        el("td", {}, it.description),
      );
    const parameter = (/** @type {import("./types.js").ParameterValue} */ it) =>
      el(
        "tr",
        { "data-key": it.name },
        el("th", { scope: "row" }, name(it.name)),
        el("td", {}, el("code", {}, value(it.json))),
        el("td", {}, it.given ? "specified" : "default"),
      );
    return [
      el(
        "div",
        { class: "head" },
        el("h2", {}, "Outputs"),
        hasSecrets && hasRole("operator", namespace)
          ? el("button", { type: "button", click: toggle }, show_secrets ? "Hide secrets" : "Show secrets")
          : null,
      ),
      table("Outputs", ["Name", "Value", "Description"], outputs.map(output)),
      language ? null : el("h2", {}, "Parameters"),
      language ? null : table("Parameters", ["Name", "Value", "Source"], parameters.map(parameter)),
      el("h2", {}, "Options"),
      el(
        "dl",
        { class: "facts" },
        ...describeOptions(options).flatMap(([term, it]) => [el("dt", {}, term), el("dd", {}, it)]),
      ),
    ];
  }

  async function loadTemplate() {
    render(template, el("p", { class: "hint" }, "Loading"));
    const requestedRevision = revision;
    const text = await downloadText("Stacks/Template", ref, signal);
    if (requestedRevision !== revision) return;
    const heading = el("h2", {}, "Template");
    URL.revokeObjectURL(downloadUrl);
    downloadUrl = URL.createObjectURL(new Blob([text], { type: "text/yaml" }));
    render(
      template,
      el(
        "div",
        { class: "head" },
        heading,
        el("a", { class: "button", href: downloadUrl, download: `${ref.name}.yaml` }, "Download"),
      ),
      el(
        "pre",
        { class: "template", tabindex: "0", role: "region", "aria-label": "Template" },
        text.slice(0, MAX_TEMPLATE_CHARACTERS),
      ),
      text.length > MAX_TEMPLATE_CHARACTERS
        ? el("p", { class: "hint" }, "Truncated. Download the file to see the full template.")
        : null,
    );
  }

  return {
    element: el("div", { class: "wide" }, values, template),
    changed(stack) {
      const [isNew, statusChanged] = [stack.revision !== revision, stack.status !== status];
      ({ revision, status } = stack);
      const click = () =>
        retry(signal, loadTemplate).catch((error) => signal.aborted || render(template, errorView(error)));
      if (isNew && stack.counts.total > LARGE_STACK_RESOURCES)
        render(template, el("button", { type: "button", click }, "Show template"));
      else if (isNew && stack.status !== "deleted") click();
      if (isNew || statusChanged) load();
    },
  };
}

const DRIFT_POLICIES = new Map([
  ["DRIFT_POLICY_HEAL", "repair and recreate"],
  ["DRIFT_POLICY_REPORT", "report only"],
]);

/**
 * @param {import("./types.js").Options} it
 * @returns {[string, string][]}
 */
const describeOptions = (it) => [
  ["On failure", displayLabel(it.on_failure.replace("ON_FAILURE_", "").toLowerCase())],
  ["Drift policy", DRIFT_POLICIES.get(it.drift) ?? "repair"],
  ["Destructive repair", it.allow_destructive_repair ? "allowed without approval" : "needs approval"],
  ["Drift check", it.observe_interval_ms ? `every ${duration(it.observe_interval_ms)}` : "manual only"],
  ["Timeout", it.timeout_ms ? duration(it.timeout_ms) : "none"],
  ["Parallelism", it.parallelism ? `${it.parallelism} actions` : "limited only by engine capacity"],
  ["Protected", it.protect ? "yes (deletion and replacement are blocked)" : "no"],
];
