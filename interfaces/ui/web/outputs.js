// What a stack gives to others, the parameters that it was given, and its template.

import { call } from "./api.js";
import { el, put } from "./dom.js";
import { insist } from "./live.js";
import { refusal } from "./notice.js";
import { may } from "./session.js";
import { wholeText } from "./submission.js";
import { duration, name, output as shownOutput, plain, value } from "./words.js";

/** @typedef {import("./types.js").Stack} Stack */

/** Of a longer template the rest is in the file. */
const SHOWN = 200_000;
/** The template of more resources may have many megabytes, and is read only for whoever asks. */
const LARGE = 3000;

/**
 * @param {import("./stack.js").Context} context
 * @returns {import("./stack.js").StackView}
 */
export function outputsView({ ref, signal }) {
  let revision = -1;
  let status = "";
  let show_secrets = false;
  /** The address under which the template is saved. */
  let file = "";
  signal.addEventListener("abort", () => URL.revokeObjectURL(file), { once: true });
  const values = el("div", {});
  const template = el("div", {});

  const load = () =>
    insist(signal, async () => {
      const asked = { ...ref, show_secrets };
      const stack = await call("Stacks/Show", asked, signal);
      // A late answer must not bring back secrets that were hidden since.
      if (asked.show_secrets === show_secrets) put(values, ...tables(stack));
    }).catch((error) => put(values, refusal(error)));

  /** @param {Stack} stack */
  function tables({ outputs, parameters, namespace, options }) {
    const hides = outputs.some((it) => it.hidden || it.sensitive) || parameters.some((it) => it.hidden);
    const toggle = () => ((show_secrets = !show_secrets), load());
    const table = (
      /** @type {string} */ title,
      /** @type {string[]} */ heads,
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
              el("thead", {}, el("tr", {}, ...heads.map((it) => el("th", { scope: "col" }, it)))),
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
            ? el("span", { class: "absent" }, it.error)
            : shownOutput(it.json, it.sensitive && !show_secrets),
        ),
        el("td", {}, it.description),
      );
    const parameter = (/** @type {import("./types.js").ParameterValue} */ it) =>
      el(
        "tr",
        { "data-key": it.name },
        el("th", { scope: "row" }, name(it.name)),
        el("td", {}, el("code", {}, value(it.json))),
        el("td", {}, it.given ? "given" : "default"),
      );
    return [
      el(
        "div",
        { class: "head" },
        el("h2", {}, "Outputs"),
        hides && may("operator", namespace)
          ? el("button", { type: "button", click: toggle }, show_secrets ? "Hide secrets" : "Show secrets")
          : null,
      ),
      table("Outputs", ["Name", "Value", "What it is"], outputs.map(output)),
      el("h2", {}, "Parameters"),
      table("Parameters", ["Name", "Value", "From"], parameters.map(parameter)),
      el("h2", {}, "Options"),
      el(
        "dl",
        { class: "facts" },
        ...optionsInWords(options).flatMap(([term, it]) => [el("dt", {}, term), el("dd", {}, it)]),
      ),
    ];
  }

  async function loadTemplate() {
    const heading = el("h2", {}, "Template");
    put(template, heading, el("p", { class: "hint" }, "Loading"));
    const mine = revision;
    const text = await wholeText("Stacks/Template", ref, signal);
    if (mine !== revision) return;
    URL.revokeObjectURL(file);
    file = URL.createObjectURL(new Blob([text], { type: "text/yaml" }));
    put(
      template,
      el(
        "div",
        { class: "head" },
        heading,
        el("a", { class: "button", href: file, download: `${ref.name}.yaml` }, "Save as a file"),
      ),
      el(
        "pre",
        { class: "template", tabindex: "0", role: "region", "aria-label": "Template" },
        text.slice(0, SHOWN),
      ),
      text.length > SHOWN ? el("p", { class: "hint" }, "The rest is in the file.") : null,
    );
  }

  return {
    element: el("div", { class: "wide" }, values, template),
    changed(stack) {
      const [isNew, hasMoved] = [stack.revision !== revision, stack.status !== status];
      ({ revision, status } = stack);
      const click = () =>
        insist(signal, loadTemplate).catch((error) => signal.aborted || put(template, refusal(error)));
      if (isNew && stack.counts.total > LARGE)
        put(template, el("button", { type: "button", click }, "Show the template"));
      else if (isNew && stack.status !== "deleted") click();
      if (isNew || hasMoved) load();
    },
  };
}

/**
 * @param {import("./types.js").Options} it
 * @returns {[string, string][]}
 */
const optionsInWords = (it) => [
  ["If something fails", plain(it.on_failure.replace("ON_FAILURE_", "").toLowerCase())],
  ["Drift", it.drift === "DRIFT_POLICY_REPORT" ? "is reported" : "is healed"],
  ["Looked at", it.observe_interval_ms ? `every ${duration(it.observe_interval_ms)}` : "never by itself"],
  ["Timeout", it.timeout_ms ? duration(it.timeout_ms) : "none"],
  ["At a time", it.parallelism ? `${it.parallelism} actions` : "as many as the engines allow"],
  ["Protected", it.protect ? "yes: it is neither deleted nor replaced" : "no"],
];
