/// <reference path="./types/plugin.d.ts" />
// SQL on the databases that the operator lists for the plugin.
//
// Placeholders are the database's own: `$1` on PostgreSQL, `?` on MySQL, and either on SQLite.

import * as host from 'aedile:maintenance/sql@0.1.0';

import { mustBeAwaited } from './sql/awaited.js';
import { SqlError, invalid } from './sql/error.js';
import * as stored from './sql/stored.js';
import { encodeAll, rowsOf, text } from './sql/values.js';

export { SqlError };
export { decimal, real } from './sql/typed.js';
export { json } from './sql/values.js';

/** @typedef {null | boolean | number | bigint | string | object} Parameter */
/** @typedef {Record<string, any>} Row */
/**
 * A result. A repeated column name gets a number, as in `id` and `id_2`.
 * @template [R=Row]
 * @typedef {R[] & {columns: string[], changed: number}} Rows
 */
/**
 * The result of a keyed transaction. If `redundant`, it comes from an earlier commit.
 * @template T
 * @typedef {{value: T, redundant: boolean}} Outcome
 */
/** @typedef {import('./sql/awaited.js').Status} Status */

/** The database that the nodes list under this name. @param {string} name */
export const database = (name) => new Database(name);

/** A database, known by its name. The host connects when it is first used. */
export class Database {
  /** @param {string} name */
  constructor(name) {
    /** @readonly */
    this.name = text(name, "a database's name");
  }

  /**
   * Reads rows. Needs the grant `sql.query`.
   * @template [R=Row]
   * @param {string} statement
   * @param {...Parameter} parameters
   * @returns {Rows<R>}
   */
  query(statement, ...parameters) {
    return send(host.query, this.name, statement, parameters);
  }

  /**
   * Calls `body` in a transaction, which commits if it returns and rolls back if it throws. If it
   * returns a promise, that decides, and the transaction must be awaited. If the key `once` has been
   * committed before, the first result is returned instead. Needs the grant `sql.execute`.
   * @template T
   * @param {(tx: Transaction) => T} body
   * @param {{once: string}} [options]
   * @returns {T}
   */
  transaction(body, options) {
    return asyncLike(body, (status) => {
      const key = options === undefined ? undefined : text(options?.once, 'the option `once`');
      return transact(this.name, key, body, status, (outcome) => outcome.value);
    });
  }

  /**
   * Like `transaction(body, { once: key })`, but also tells whether it was redundant.
   * @template T
   * @param {string} key
   * @param {(tx: Transaction) => T} body
   * @returns {0 extends 1 & T ? Outcome<any> : [T] extends [PromiseLike<infer V>] ? Promise<Outcome<V>> : Outcome<T>}
   */
  once(key, body) {
    return asyncLike(body, (status) => transact(this.name, text(key, "a transaction's key"), body, status, (outcome) => outcome));
  }

  /**
   * Runs a statement outside a transaction, at least once. Needs the grant `sql.execute`.
   * @template [R=Row]
   * @param {string} statement
   * @param {...Parameter} parameters
   * @returns {Rows<R>}
   */
  autocommit(statement, ...parameters) {
    return send(host.autocommit, this.name, statement, parameters);
  }

  /** The kind of database. Needs the grant `sql.query`. */
  dialect() {
    return /** @type {'postgres' | 'mysql' | 'sqlite'} */ (call(() => host.dialect(this.name)));
  }

  /**
   * Quotes an identifier, or the parts of a qualified one. Needs the grant `sql.query`.
   * @param {...string} parts
   */
  quote(...parts) {
    if (parts.length === 0 || parts.some((part) => text(part, 'an identifier') === '' || part.includes('\0'))) {
      throw invalid('an identifier cannot be empty or contain a NUL character');
    }
    // SQLite can take an unknown name in double quotes for a string.
    const mark = this.dialect() === 'postgres' ? '"' : '`';
    return parts.map((part) => mark + part.replaceAll(mark, mark + mark) + mark).join('.');
  }

  /**
   * A placeholder for each value, for `IN (…)`. Needs the grant `sql.query`.
   * @param {Iterable<unknown>} values
   * @param {number} [first] The position of the first value among the statement's parameters.
   */
  placeholders(values, first = 1) {
    const isNumbered = this.dialect() === 'postgres';
    const marks = [...values].map((_value, index) => (isNumbered ? `$${first + index}` : '?'));
    if (marks.length === 0) throw invalid('SQL has no empty list; skip the statement if there are no values');
    return marks.join(', ');
  }
}

/** An open transaction. After an error it cannot commit, even if the error is caught. */
export class Transaction {
  #name;
  #status;

  /** @param {string} name @param {Status} status */
  constructor(name, status) {
    this.#name = name;
    this.#status = status;
  }

  /**
   * Runs a statement, and returns the number of rows that it changed.
   * @param {string} statement
   * @param {...Parameter} parameters
   */
  execute(statement, ...parameters) {
    return this.#send(host.execute, statement, parameters).changed;
  }

  /**
   * Returns the rows of a query, or of a write with `RETURNING`. Without the grant `sql.query`, a
   * dry run gets no rows.
   * @template [R=Row]
   * @param {string} statement
   * @param {...Parameter} parameters
   * @returns {Rows<R>}
   */
  query(statement, ...parameters) {
    return this.#send(queryOrExecute, statement, parameters);
  }

  /** @param {typeof host.query} method @param {string} statement @param {Parameter[]} parameters */
  #send(method, statement, parameters) {
    if (this.#status.failure) throw this.#status.failure;
    try {
      return send(method, this.#name, statement, parameters);
    } catch (error) {
      // The host does not learn of a parameter that the SDK has refused.
      this.#status.failure = error;
      throw error;
    }
  }
}

/**
 * @param {string} name
 * @param {string} statement
 * @param {any[]} values
 */
function queryOrExecute(name, statement, values) {
  try {
    return host.query(name, statement, values);
  } catch (/** @type {any} */ error) {
    if (!error?.missingGrant) throw error;
    return host.execute(name, statement, values);
  }
}

/**
 * @template T
 * @param {() => T} hostCall
 */
function call(hostCall) {
  try {
    return hostCall();
  } catch (/** @type {any} */ error) {
    throw error?.payload?.kind ? new SqlError(error.payload) : error;
  }
}

/** @param {typeof host.query} method @param {string} name @param {string} statement @param {Parameter[]} parameters */
function send(method, name, statement, parameters) {
  return rowsOf(call(() => method(name, text(statement, 'a statement'), encodeAll(parameters))));
}

/**
 * Gives a promise for an async `body`, even if `run` never calls it.
 * @param {Function} body
 * @param {(status: Status) => any} run
 */
function asyncLike(body, run) {
  const kind = Object.prototype.toString.call(body);
  const isAsync = kind === '[object AsyncFunction]';
  if (!isAsync && kind !== '[object Function]') throw invalid('a transaction needs a function, which cannot be a generator');
  /** @type {Status} */
  const status = {};
  const result = isAsync ? new Promise((resolve) => resolve(run(status))) : run(status);
  return result instanceof Promise ? mustBeAwaited(result, status) : result;
}

/**
 * @param {string} name
 * @param {string | undefined} key
 * @param {(tx: Transaction) => any} body
 * @param {Status} status
 * @param {(outcome: Outcome<unknown>) => unknown} select Chooses what the caller gets.
 */
function transact(name, key, body, status, select) {
  const start = call(() => host.begin(name, key));
  if (start.tag === 'redundant') return select({ value: stored.load(start.val), redundant: true });
  /** @param {() => void} hostCall */
  function end(hostCall) {
    status.failure = invalid('the transaction has ended');
    call(hostCall);
  }
  /** @param {unknown} cause @returns {never} */
  function abort(cause) {
    try {
      end(() => host.rollback(name));
    } catch {
      // The first error is the cause, and the end of the tick rolls back in any case.
    }
    throw cause;
  }
  /** @param {() => any} step */
  function orAbort(step) {
    try {
      return step();
    } catch (error) {
      return abort(error);
    }
  }
  /** @param {unknown} value */
  function commit(value) {
    if (status.failure) abort(status.failure);
    const bytes = orAbort(() => stored.dump(key === undefined ? undefined : value));
    end(() => host.commit(name, bytes));
    return select({ value, redundant: false });
  }
  /** @param {unknown} value */
  async function commitIfAwaited(value) {
    await status.awaited;
    return commit(value);
  }
  const result = orAbort(() => body(new Transaction(name, status)));
  return typeof result?.then === 'function' ? Promise.resolve(result).then(commitIfAwaited, abort) : commit(result);
}
