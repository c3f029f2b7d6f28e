// Databases that run no SQL, but give scripted answers and follow the rules of transactions.

import { decode, encodeAll } from '../sql/values.js';
import { HostError, bytes, callError } from './calls.mjs';

/** @typedef {import('aedile:maintenance/sql@0.1.0').ResultSet} ResultSet */
/** @typedef {import('aedile:maintenance/sql@0.1.0').SqlError} SqlError */
/** @typedef {import('aedile:maintenance/sql@0.1.0').Value} Value */
/** @typedef {{text: string, parameters: unknown[]}} Statement */

const KEY_BYTES = 512;
const STORED_BYTES = 16 << 10;

/** @param {string} message */
const invalid = (message) => callError('invalid-argument', message);

/** @param {ResultSet | SqlError} answer */
function unwrap(answer) {
  if ('kind' in answer) throw new HostError(answer.message, answer);
  return answer;
}

/** A statement without a scripted answer returns no rows and changes none. */
export class FakeDatabase {
  /** @type {Statement[]} Every statement that was sent. */
  statements = [];
  /** @type {Statement[]} Those of committed transactions and of `autocommit`. */
  committed = [];
  /** @type {Map<string, Uint8Array>} Each committed key with its stored result. */
  keys = new Map();
  /** @type {{fragment: string, answer: ResultSet | SqlError}[]} */
  #script = [];
  /** @type {{key?: string, statements: Statement[], failure?: unknown} | undefined} */
  #transaction;
  #usedKeys = new Set();

  /** @param {string} dialect */
  constructor(dialect) {
    this.dialect = dialect;
  }

  /**
   * Answers the next statement that contains `fragment`.
   * @param {string} fragment
   * @param {{rows?: Record<string, unknown>[], changed?: number}} result
   */
  answer(fragment, { rows = [], changed = 0 }) {
    const columns = Object.keys(rows[0] ?? {}).map((name) => ({ name, typeName: '' }));
    const values = rows.map((row) => encodeAll(columns.map(({ name }) => row[name])));
    this.#script.push({ fragment, answer: { columns, rows: values, changed: BigInt(changed) } });
  }

  /**
   * Fails the next statement that contains `fragment`, or the next `BEGIN` or `COMMIT`. A commit
   * that fails with `outcome-unknown` takes effect.
   * @param {string} fragment
   * @param {SqlError['kind']} kind
   * @param {{sqlstate?: string, code?: number}} [details]
   */
  fail(fragment, kind, details) {
    this.#script.push({ fragment, answer: { kind, message: `scripted error: ${kind}`, ...details } });
  }

  /** Does what the end of a tick does. */
  endSession() {
    this.#transaction = undefined;
    this.#usedKeys.clear();
  }

  /** @param {(fragment: string) => boolean} matches */
  #take(matches) {
    const index = this.#script.findIndex(({ fragment }) => matches(fragment));
    return index < 0 ? { columns: [], rows: [], changed: 0n } : this.#script.splice(index, 1)[0].answer;
  }

  #open() {
    if (!this.#transaction) throw invalid('no transaction is open on this database');
    if (this.#transaction.failure) throw this.#transaction.failure;
    return this.#transaction;
  }

  #expectNone() {
    if (this.#transaction && this.#open()) throw invalid('a transaction is open on this database');
  }

  /** @param {string} text @param {Value[]} values @param {Statement[]} done */
  #run(text, values, done) {
    const statement = { text, parameters: values.map(decode) };
    this.statements.push(statement);
    const result = unwrap(this.#take((fragment) => text.includes(fragment)));
    done.push(statement);
    return result;
  }

  /** @param {string} text @param {Value[]} values */
  #query(text, values) {
    if (this.#transaction) return this.#run(text, values, this.#open().statements);
    if (/^\s*(INSERT|UPDATE|DELETE)\b/i.test(text)) throw callError('denied', 'a write needs a transaction or autocommit');
    return this.#run(text, values, []);
  }

  /** @param {string} [key] */
  #begin(key) {
    this.#expectNone();
    if (key === '' || bytes(key ?? '').length > KEY_BYTES) throw invalid(`a key must have 1 to ${KEY_BYTES} bytes`);
    if (this.#usedKeys.has(key)) throw invalid('this tick has already used the key');
    unwrap(this.#take((fragment) => fragment === 'BEGIN'));
    if (key && this.keys.has(key)) {
      this.#usedKeys.add(key);
      return { tag: 'redundant', val: this.keys.get(key) };
    }
    this.#transaction = { key, statements: [] };
    return { tag: 'started' };
  }

  /** @param {Uint8Array} stored */
  #commit(stored) {
    try {
      const { key, statements } = this.#open();
      if (key && stored.length > STORED_BYTES) throw invalid(`a stored result can have ${STORED_BYTES} bytes`);
      const answer = this.#take((fragment) => fragment === 'COMMIT');
      if (!('kind' in answer) || answer.kind === 'outcome-unknown') {
        this.committed.push(...statements);
        if (key) this.keys.set(key, stored);
      }
      unwrap(answer);
      if (key) this.#usedKeys.add(key);
    } finally {
      this.#transaction = undefined;
    }
  }

  /** @type {import('./calls.mjs').Part} */
  static functions = (host) => {
    /** @type {(method: (database: FakeDatabase, ...args: any[]) => unknown) => (...args: any[]) => unknown} */
    const serve = (method) => (name, ...args) => {
      const database = host.databases.get(name);
      if (!database) throw callError('unlisted-database', `no database ${name}; call host.addDatabase`);
      try {
        return method(database, ...args);
      } catch (error) {
        if (database.#transaction) database.#transaction.failure = error;
        throw error;
      }
    };
    const sql = {
      dialect: serve((database) => database.dialect),
      query: serve((database, text, values) => database.#query(text, values)),
      begin: serve((database, key) => database.#begin(key)),
      execute: serve((database, text, values) => database.#run(text, values, database.#open().statements)),
      commit: serve((database, stored) => database.#commit(stored)),
      rollback: serve((database) => (database.#transaction = undefined)),
      autocommit: serve((database, text, values) => {
        database.#expectNone();
        return database.#run(text, values, database.committed);
      }),
    };
    return { sql };
  };
}
