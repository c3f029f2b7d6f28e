// Fails a tick that does not await a transaction.

import { unfinishedTransactions } from '../tick.js';

/**
 * @typedef {object} Status
 * @property {unknown} [failure] Why a transaction takes no more statements.
 * @property {Promise<void>} [awaited] Resolves when something waits for an async transaction.
 */

/** @extends {Promise<unknown>} */
class TransactionPromise extends Promise {
  onAwaited = () => {};

  static get [Symbol.species]() {
    return Promise;
  }

  /** `await` calls this too. @param {any[]} handlers @returns {Promise<any>} */
  then(...handlers) {
    this.onAwaited();
    return super.then(...handlers);
  }
}

/**
 * A promise like `outcome`. The transaction is unfinished until that has settled and been awaited.
 * @param {Promise<unknown>} outcome
 * @param {Status} status
 * @returns {Promise<unknown>}
 */
export function mustBeAwaited(outcome, status) {
  const mistake = new Error('the tick has ended without waiting for a transaction; await it, and each function that contains it');
  const missing = new Set(['settled', 'awaited']);
  function abandon() {
    status.failure ??= mistake;
    return mistake;
  }
  /** @param {'settled' | 'awaited'} step */
  function reach(step) {
    missing.delete(step);
    if (missing.size === 0) unfinishedTransactions.delete(abandon);
  }
  unfinishedTransactions.add(abandon);
  const promise = new TransactionPromise((resolve) => resolve(outcome.finally(() => reach('settled'))));
  status.awaited = new Promise((resolve) => {
    promise.onAwaited = () => {
      reach('awaited');
      resolve();
    };
  });
  return promise;
}
