// Who asked for the newest change of each stack.

import { call } from "./api.js";
import { ownNamespaces } from "./session.js";

/** @typedef {import("./types.js").Stack} Stack */
/** @typedef {import("./types.js").AuditEntry} AuditEntry */

const PAGE = 1000;
/** Looked through once; of a stack that nobody has touched since, its own page tells. */
const PAGES = 30;

/** @param {AbortSignal} signal */
export function authors(signal) {
  /** @type {Map<string, AuditEntry>} */
  const newest = new Map();
  /** Everything up to this was read. */
  let known = 0;

  /**
   * @param {object} scope
   * @param {number} stacks how many there are to know of
   */
  async function read(scope, stacks) {
    let before_index = 0;
    let first = 0;
    for (let page = 0; page < PAGES; page++) {
      const reply = await call("Cluster/Audit", { ...scope, page_size: PAGE, before_index }, signal);
      /** @type {AuditEntry[]} */
      const entries = reply.entries;
      first ||= entries[0]?.index ?? 0;
      for (const entry of entries) {
        const key = `${entry.namespace}/${entry.stack}`;
        // What was asked of one resource is no change of the stack.
        if (entry.stack && !entry.about && entry.index > (newest.get(key)?.index ?? 0))
          newest.set(key, entry);
      }
      before_index = reply.next_before_index;
      if (!before_index || before_index <= known || (known === 0 && newest.size >= stacks)) break;
    }
    return first;
  }

  return {
    /** @param {Stack} stack */
    of: (stack) => newest.get(`${stack.namespace}/${stack.name}`),
    /**
     * @param {number} stacks
     * @returns {Promise<boolean>} whether there is something new
     */
    async refresh(stacks) {
      const own = ownNamespaces();
      const scopes = own ? own.map((namespace) => ({ namespace })) : [{ all_namespaces: true }];
      const first = Math.max(0, ...(await Promise.all(scopes.map((scope) => read(scope, stacks)))));
      const isNew = first > known;
      known = Math.max(known, first);
      return isNew;
    },
  };
}
