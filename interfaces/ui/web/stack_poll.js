// Keeps a copy of all stacks that the user may view, for the stack list and the graph of linked stacks.

import { call } from "./api.js";

/** @typedef {import("./types.js").Stack} Stack */

export const POLL_INTERVAL_MS = 2000;
const PAGE_SIZE = 1000;
/** The first page is small, so that rows appear quickly. */
const FIRST_PAGE_SIZE = 100;
/**
 * Interval between full reloads if the stacks exceed one page. In between, only the newest and the visible
 * stacks are refreshed.
 */
const FULL_RELOAD_MS = 30_000;

/**
 * @param {AbortSignal} signal
 * @param {() => void} [onPage] called between the pages of the first load
 */
export function allStacks(signal, onPage) {
  /** @type {Map<number, Stack>} */
  const stacks = new Map();
  let fullyLoadedAt = 0;
  const list = (/** @type {object} */ request) => call("Stacks/List", { all_namespaces: true, ...request }, signal);

  async function reload() {
    const existingIds = new Set();
    let page_token = "";
    do {
      const page = await list({ page_token, page_size: stacks.size > 0 ? PAGE_SIZE : FIRST_PAGE_SIZE });
      for (const stack of page.stacks) {
        existingIds.add(stack.id);
        stacks.set(stack.id, stack);
      }
      page_token = page.next_page_token;
      if (page_token && !fullyLoadedAt) onPage?.();
    } while (page_token);
    for (const id of stacks.keys()) if (!existingIds.has(id)) stacks.delete(id);
    fullyLoadedAt = Date.now();
  }

  /** @param {Stack[]} visible */
  async function refresh(visible) {
    if (stacks.size <= PAGE_SIZE || Date.now() - fullyLoadedAt > FULL_RELOAD_MS) return reload();
    const page = await list({ names: [...new Set(visible.map((stack) => stack.name))] });
    const newest = await list({ newest_first: true, page_size: FIRST_PAGE_SIZE });
    if (!page.next_page_token) for (const stack of visible) stacks.delete(stack.id);
    for (const stack of [...page.stacks, ...newest.stacks]) stacks.set(stack.id, stack);
  }

  return { stacks, refresh, isFullyLoaded: () => fullyLoadedAt > 0 };
}
