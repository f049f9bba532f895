// Finds the author of each stack's latest change in the audit log.

import { call } from "./api.js";
import { ownNamespaces } from "./session.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").AuditEntry} AuditEntry */

const PAGE_SIZE = 1000;
/**
 * Maximum number of audit pages to scan. The author of an older change appears only on the stack's own page.
 */
const MAX_PAGES = 30;

/** @param {AbortSignal} signal */
export function authors(signal) {
  /** @type {Map<string, AuditEntry>} */
  const newest = new Map();
  /** Highest audit index scanned so far. */
  let scannedIndex = 0;

  /**
   * @param {object} scope
   * @param {number} stacks number of stacks to find authors for
   */
  async function read(scope, stacks) {
    let before_index = 0;
    let first = 0;
    for (let page = 0; page < MAX_PAGES; page++) {
      const reply = await call("Cluster/Audit", { ...scope, page_size: PAGE_SIZE, before_index }, signal);
      /** @type {AuditEntry[]} */
      const entries = reply.entries;
      first ||= entries[0]?.index ?? 0;
      for (const entry of entries) {
        const key = `${entry.namespace}/${entry.stack}`;
        // Operations on a single resource do not count as stack changes.
        if (entry.stack && !entry.about && entry.index > (newest.get(key)?.index ?? 0))
          newest.set(key, entry);
      }
      before_index = reply.next_before_index;
      if (!before_index || before_index <= scannedIndex || (scannedIndex === 0 && newest.size >= stacks))
        break;
    }
    return first;
  }

  return {
    /** @param {Stack} stack */
    of: (stack) => newest.get(`${stack.namespace}/${stack.name}`),
    /**
     * @param {number} stacks
     * @returns {Promise<boolean>} whether new entries were found
     */
    async refresh(stacks) {
      const own = ownNamespaces();
      const scopes = own ? own.map((namespace) => ({ namespace })) : [{ all_namespaces: true }];
      const first = Math.max(0, ...(await Promise.all(scopes.map((scope) => read(scope, stacks)))));
      const isNew = first > scannedIndex;
      scannedIndex = Math.max(scannedIndex, first);
      return isNew;
    },
  };
}
