// The error of a failed SQL call.

import { isTemporary, messageOf } from '../errors.js';

/** If it is not caught, the tick is retried if it is `temporary`, or else rejected. */
export class SqlError extends Error {
  /** @param {import('aedile:maintenance/sql@0.1.0').SqlError} payload */
  constructor(payload) {
    super(messageOf(payload));
    this.name = 'SqlError';
    this.payload = payload;
    this.kind = payload.kind;
    this.sqlstate = payload.sqlstate;
    /** MySQL's error number, or SQLite's extended result code. */
    this.code = payload.code;
    /** Whether another attempt may succeed. */
    this.temporary = isTemporary(payload.kind);
  }
}

/** The error for an argument that the SDK refuses. @param {string} message */
export const invalid = (message) => new SqlError({ kind: 'invalid-argument', message });

/**
 * Runs a conversion, and reports its failure as an invalid argument.
 * @template T
 * @param {string} context
 * @param {() => T} convert
 */
export function converting(context, convert) {
  try {
    return convert();
  } catch (/** @type {any} */ error) {
    throw invalid(`${context}: ${error.message}`);
  }
}
