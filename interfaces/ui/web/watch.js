// What happens to one stack, without a gap: where a watch was cut off, the next one goes on.

import { CallError, Code } from "./api.js";
import { follow } from "./live.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {{event?: StackEvent, stack?: Stack, progress?: number}} Told */

/** After the last event of an entry. */
const END_OF_ENTRY = 2 ** 32 - 1;

/**
 * Ends with the signal, or when the stack is gone.
 * @param {{namespace: string, name: string}} stack
 * @param {AbortSignal} signal
 * @param {(told: Told) => void} each
 */
export async function watch({ namespace, name }, signal, each) {
  const asked = { namespace, stack: name, with_stack: true };
  /** @type {{from_now: true} | {after_index: number, after_sequence: number}} */
  let from = { from_now: true };
  const next = () => ({ ...asked, ...from });
  while (!signal.aborted) {
    try {
      return await follow("Events/Watch", next, signal, (/** @type {Told} */ told) => {
        if (told.event) from = { after_index: told.event.index, after_sequence: told.event.sequence };
        if (told.progress) from = { after_index: told.progress, after_sequence: END_OF_ENTRY };
        each(told);
      });
    } catch (error) {
      // So long ago that what came since is not kept any more.
      if (!(error instanceof CallError && error.code === Code.OUT_OF_RANGE)) throw error;
      from = { from_now: true };
    }
  }
}
