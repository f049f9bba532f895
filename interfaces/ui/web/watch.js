// Watches a stack's events, resuming from the last received position after a disconnect.

import { CallError, Code } from "./api.js";
import { follow } from "./live.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").StackEvent} StackEvent */
/** @typedef {{event?: StackEvent, stack?: Stack, progress?: number}} WatchUpdate */

/** A sequence number that sorts after every event of a log entry. */
const END_OF_ENTRY = 2 ** 32 - 1;

/**
 * Calls `onUpdate` for each update until `signal` is aborted or the stack no longer exists.
 * @param {{namespace: string, name: string}} stack
 * @param {AbortSignal} signal
 * @param {(update: WatchUpdate) => void} onUpdate
 */
export async function watch({ namespace, name }, signal, onUpdate) {
  const request = { namespace, stack: name, with_stack: true };
  /** @type {{from_now: true} | {after_index: number, after_sequence: number}} */
  let from = { from_now: true };
  const next = () => ({ ...request, ...from });
  while (!signal.aborted) {
    try {
      return await follow("Events/Watch", next, signal, (/** @type {WatchUpdate} */ update) => {
        if (update.event) from = { after_index: update.event.index, after_sequence: update.event.sequence };
        if (update.progress) from = { after_index: update.progress, after_sequence: END_OF_ENTRY };
        onUpdate(update);
      });
    } catch (error) {
      // The resume position is older than the retained events, so restart from the present.
      if (!(error instanceof CallError && error.code === Code.OUT_OF_RANGE)) throw error;
      from = { from_now: true };
    }
  }
}
