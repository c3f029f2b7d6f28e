// The errors, pages and limits that the parts of the fake host share with the real one.

/** @typedef {Record<string, (...args: any[]) => unknown>} Functions */
/** @typedef {(host: import('../testing.mjs').FakeHost) => Record<string, Functions>} Part */

export const PAGE = 2000;
export const CALL_BYTES = 1 << 20;
const MAX_ITEMS = 16384;

/** What a failed host function throws. */
export class HostError extends Error {
  /** @param {string} message @param {object} payload */
  constructor(message, payload) {
    super(message);
    this.payload = payload;
  }
}

/** @param {string} kind @param {string} message */
export const callError = (kind, message) => new HostError(message, { kind, message });

/** The items of a command, unless there are too many. @param {any[]} items */
export function bounded(items) {
  const val = `a list can have at most ${MAX_ITEMS} items`;
  if (items.length > MAX_ITEMS) throw new HostError(val, { tag: 'invalid-argument', val });
  return items;
}

/**
 * A copy of bytes, or text in UTF-8.
 * @param {string | Uint8Array} value
 */
export const bytes = (value) => (typeof value === 'string' ? new TextEncoder().encode(value) : Uint8Array.from(value));

/**
 * One page of the keys that start with a prefix, in byte order.
 * @param {Iterable<string>} keys
 * @param {string} prefix
 * @param {string | undefined} after
 * @param {number} limit
 */
export function page(keys, prefix, after, limit) {
  /** @type {(one: string, other: string) => number} */
  const compare = (one, other) => Buffer.compare(Buffer.from(one), Buffer.from(other));
  const found = [...keys].filter((key) => key.startsWith(prefix) && compare(key, after ?? '') > 0);
  return found.sort(compare).slice(0, Math.min(limit, PAGE));
}

/**
 * The items that one call returns. The first is always included.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => number} size
 */
export function fitting(items, size) {
  let total = 0;
  for (const [index, item] of items.entries()) {
    total += size(item);
    if (total > CALL_BYTES) return items.slice(0, Math.max(index, 1));
  }
  return items;
}
