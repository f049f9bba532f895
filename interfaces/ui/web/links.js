// Shows a stack's sources on its page, and the readers that a plan affects.

import { call } from "./api.js";
import { el } from "./dom.js";
import { count, name, prose, stackLabel, stackName } from "./format.js";
import { poll } from "./live.js";
import { toLinks, toStack } from "./route.js";
import { hasRole } from "./session.js";
import { POLL_INTERVAL_MS } from "./stack_poll.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").StackName} StackName */
/** @typedef {import("./types.js").ChangedSource} ChangedSource */

/** Maximum number of readers that a plan lists before the user asks for the rest. */
const MAX_READERS = 10;

/**
 * Describes the change of a source in a few words, such as `network: cidr changed`.
 * @param {ChangedSource} source
 */
export const describeChange = (source) =>
  source.change === "changed"
    ? `${stackLabel(source)}: ${source.outputs.join(", ") || "outputs"} changed`
    : `${stackLabel(source)} was ${source.change}`;

/** @param {StackName} stack */
const stackLink = (stack) =>
  hasRole("viewer", stack.namespace)
    ? el("a", { href: toStack(stack) }, ...stackName(stack))
    : el("span", {}, ...stackName(stack));

/**
 * Fetches the fields that a stack's watch stream omits, whenever they may have changed, and renders them.
 * @param {() => Stack | null} current
 * @param {() => void} onChange
 * @param {AbortSignal} signal
 */
export function sourceLines(current, onChange, signal) {
  /** @type {Stack | undefined} */
  let listed;
  poll(signal, async () => {
    const stack = current();
    const awaitsRequest = stack?.options?.review_when_out_of_date && stack.out_of_date.length > 0;
    if (stack && (stack.revision !== listed?.revision || awaitsRequest)) {
      const { stacks } = await call("Stacks/List", { namespace: stack.namespace, names: [stack.name] }, signal);
      listed = stacks[0] ?? stack;
      onChange();
    }
    return POLL_INTERVAL_MS;
    // The stack's watch stream reports errors.
  }).catch(() => {});

  /** @param {Stack} stack */
  function render(stack) {
    const { sources, review_problem } = listed ?? stack;
    const isOutOfDate = stack.out_of_date.length > 0;
    const requestsReviews = stack.options.review_when_out_of_date;
    return [
      (sources.length > 0 || requestsReviews) &&
        el(
          "p",
          { class: "hint sources" },
          ...sources.flatMap((it, at) => [at > 0 ? ", " : "Reads the outputs of ", stackLink(it)]),
          sources.length > 0 && ". ",
          requestsReviews && "Requests a review when it becomes out of date. ",
          sources.length > 0 && el("a", { href: toLinks(stack) }, "Show linked stacks"),
        ),
      isOutOfDate && el("p", { class: "hint" }, ...changedSources(stack)),
      isOutOfDate &&
        review_problem !== "" &&
        el("p", { class: "callout review-problem" }, "No review could be requested: ", prose(review_problem)),
    ];
  }

  return { render, set: (/** @type {Stack} */ details) => void (listed = details) };
}

/**
 * Lists the sources that changed since the stack read their outputs, and explains how to update the stack.
 * @param {Stack} stack
 */
function changedSources(stack) {
  const changes = stack.out_of_date.flatMap((source) => [
    "Stack ",
    stackLink(source),
    source.change !== "changed"
      ? ` was ${source.change}. `
      : source.outputs.length > 0
        ? ` has new values for ${source.outputs.join(", ")}. `
        : " has new outputs. ",
  ]);
  if (stack.out_of_date.some((source) => source.change === "deleted"))
    return [...changes, "Create it again, or remove the references to its outputs."];
  const namespace = stack.namespace === "default" ? "" : ` --namespace ${stack.namespace}`;
  const input = stack.operations.includes("apply_stored") ? "--stored " : stack.language ? "" : "FILE ";
  const command = `anneal apply ${input}--stack ${stack.name}${namespace}`;
  return [...changes, "To read the outputs again, run ", el("code", {}, command), "."];
}

/**
 * Lists the stacks that read an output which a plan changes.
 * @param {import("./types.js").PreviewSummary} summary
 */
export function planReaders({ readers, hidden_readers }) {
  const total = readers.length + hidden_readers;
  if (total === 0) return null;
  const line = (/** @type {(typeof readers)[number]} */ reader) => {
    const outputs = reader.sources.flatMap((it) => it.outputs).join(", ");
    return el("li", {}, stackLink(reader), outputs && " reads ", outputs && name(outputs, "outputs-read"));
  };
  const [first, rest] = [readers.slice(0, MAX_READERS), readers.slice(MAX_READERS)];
  return el(
    "div",
    { class: "readers" },
    el("p", { class: "totals" }, `This plan changes outputs that ${count(total, "stack reads", "stacks read")}:`),
    el("ul", {}, ...first.map(line)),
    rest.length > 0 &&
      el("details", {}, el("summary", {}, count(rest.length, "more stack")), el("ul", {}, ...rest.map(line))),
    hidden_readers > 0 && el("p", { class: "hint" }, `Not named: ${count(hidden_readers, "stack")} in other namespaces.`),
  );
}
