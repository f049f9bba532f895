// The graph of a stack beside the reasons why it is not further, or beside one resource.

import { call } from "./api.js";
import { el, put } from "./dom.js";
import { findDrifted } from "./drift.js";
import { graph, withNames } from "./graph.js";
import { repeat } from "./live.js";
import { refusal } from "./notice.js";
import { resourcePanel } from "./resource.js";
import { toStack } from "./route.js";
import { name, output } from "./words.js";
import { explain, whyDrifted, whyStack } from "./why.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").Overview} Overview */
/** @typedef {import("./types.js").Explanation} Explanation */
/** @typedef {import("./stack.js").Context} Context */
/** @typedef {import("./stack.js").StackPlace} StackPlace */

const PAUSE_MS = 1000;
/** Between two looks at whether the graph has to be drawn anew. */
const PICTURE_PAUSE_MS = 250;
/** It is drawn anew at least this often. */
const LONGEST_PAUSE_MS = 5000;
/** Outputs that stand beside the graph; the others have a page. */
const OUTPUTS = 6;

/**
 * @param {Context} context
 * @param {StackPlace} place
 * @returns {import("./stack.js").StackView}
 */
export function picture({ ref, stack, checked, signal }, place) {
  /** @type {Overview | null} */
  let overview = null;
  /** @type {Explanation | null} */
  let explained = null;
  /** @type {{name: string, is: ReturnType<typeof resourcePanel>, closes: AbortController} | null} */
  let open = null;
  let isDue = true;
  let drawnAt = 0;
  let took = 0;
  /** @type {import("./types.js").Resource[]} */
  let drifted = [];
  /** How many the stack had when those were sought. */
  let drifts = 0;
  /** As many as before may be others. */
  let hasDriftedAnew = false;

  const drawing = graph(ref, signal);
  const loading = el("p", { class: "hint" }, "Loading");
  const why = el("section", { class: "panel", "aria-labelledby": "why" });
  const side = el("div", { class: "side" }, why);
  const element = el(
    "div",
    { class: "picture" },
    side,
    el("div", { class: "canvas" }, loading, drawing.element),
  );

  function draw() {
    const now = stack();
    if (!now) return;
    const isDone = now.status === "converged";
    // Those of the last change must not be shown for the next.
    if (isDone) explained = null;
    const { failed, on_hold, in_flight } = now.counts;
    const isMoving = failed + on_hold === 0 && in_flight > 0 && now.status !== "paused";
    const made = now.drifted > 0 ? "Not all is as declared any more" : "All is as declared";
    const title = isDone ? made : isMoving ? "What happens now" : "Why it is not further";
    const reasons = isDone
      ? outputs(now)
      : explained
        ? whyStack(now, explained, overview)
        : [el("p", { class: "hint" }, "Loading")];
    put(why, el("h2", { id: "why", tabindex: "-1" }, title), ...reasons, ...whyDrifted(ref, drifted, drifts));
  }

  /** @param {string} resource */
  function select(resource) {
    drawing.select(resource);
    if (resource === (open?.name ?? "")) return;
    open?.closes.abort();
    open = null;
    if (!resource) {
      side.replaceChildren(why);
      return;
    }
    const closes = new AbortController();
    signal.addEventListener("abort", () => closes.abort(), { signal: closes.signal });
    const differences = () => checked()?.drifts.find((it) => it.resource === resource)?.differences ?? [];
    open = { name: resource, is: resourcePanel(ref, resource, differences, closes.signal), closes };
    side.replaceChildren(open.is.element);
  }

  /** @param {Stack} now */
  function outputs(now) {
    const shown = now.outputs.slice(0, OUTPUTS);
    if (now.status !== "converged" || shown.length === 0) return [];
    const more = now.outputs.length - shown.length;
    return [
      el(
        "dl",
        { class: "outputs" },
        ...shown.flatMap((it) => [
          el("dt", {}, name(it.name)),
          el("dd", {}, it.error ? el("span", { class: "absent" }, it.error) : output(it.json, it.sensitive)),
        ]),
      ),
      more > 0 ? el("p", {}, el("a", { href: toStack(ref, "outputs") }, `${more} more`)) : null,
    ];
  }

  // Of a large stack, the words are there before the picture.
  repeat(signal, async () => {
    const status = stack()?.status;
    if (!status || status === "converged" || status === "deleted" || open) return PICTURE_PAUSE_MS;
    explained = await explain(ref, overview, signal);
    draw();
    return PAUSE_MS;
  }).catch((error) => put(why, refusal(error)));

  // The picture is asked for when something has happened, and not followed as a stream: a browser has six connections to a member
  // over plain HTTP, for all its windows together.
  repeat(signal, async () => {
    const now = stack();
    if (now?.status === "deleted") return PAUSE_MS;
    if (
      (isDue && Date.now() - drawnAt > 2 * took) ||
      Date.now() - drawnAt > Math.max(LONGEST_PAUSE_MS, 20 * took)
    ) {
      isDue = false;
      const began = Date.now();
      overview = withNames(await call("Stacks/Overview", ref, signal));
      drawnAt = Date.now();
      // The picture of a million resources takes the member a while.
      took = drawnAt - began;
      // Of a large stack the member first gives the boxes that it has.
      isDue ||= overview.revision < (stack()?.revision ?? 0);
      loading.textContent = "The stack declares no resources, and nothing is left of any.";
      loading.hidden = overview.nodes.length > 0;
      drawing.set(overview);
      draw();
    }
    if (now && (hasDriftedAnew || now.drifted !== drifts)) {
      hasDriftedAnew = false;
      drifted = await findDrifted(ref, now.drifted, signal);
      drifts = now.drifted;
      draw();
    }
    return PICTURE_PAUSE_MS;
  }).catch((error) => loading.replaceWith(refusal(error)));

  select(place.resource);
  return {
    element,
    changed() {
      isDue = true;
      draw();
    },
    happened(event) {
      isDue = true;
      hasDriftedAnew ||= event.kind === "drifted";
      open?.is.add(event);
    },
    move(next) {
      const before = open?.name ?? "";
      select(next.resource);
      // Whoever closes a resource is back where it was opened.
      const key = CSS.escape(before);
      const back = /** @type {HTMLElement | null} */ (element.querySelector(`li[data-key^="${key} "] a`));
      const heading = /** @type {HTMLElement | null} */ (side.querySelector("h2"));
      (next.resource ? heading : (back ?? heading))?.focus();
    },
  };
}
