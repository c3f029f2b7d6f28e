// Makes Node treat a tick as a module does. Code outside a tick is not affected.

import { AsyncLocalStorage } from 'node:async_hooks';
import process from 'node:process';
import { promiseHooks } from 'node:v8';

import { watchCallbacks } from '../background/callbacks.js';
import { watchChains } from '../background/chains.js';
import { Background, nextTurn, superviseTicks } from '../background/work.js';
import { refuseLocales } from '../locale.js';

/** @type {AsyncLocalStorage<Background | undefined>} */
const scope = new AsyncLocalStorage();
const current = () => scope.getStore();

/** Calls a function that is not the plugin's. @template T @param {() => T} body */
export const outsideTick = (body) => scope.run(undefined, body);

/**
 * Reports promises to a tick instead of the test runner, until the result is called.
 * @param {Background} background
 */
function divertPromises(background) {
  /** @type {(reason: unknown, promise: Promise<unknown>) => void} */
  const rejected = (reason, promise) => background.rejected(promise, reason);
  /** @param {Promise<unknown>} promise */
  const handled = (promise) => background.handled(promise);
  const listeners = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', rejected).on('rejectionHandled', handled);
  const stopHooks = promiseHooks.createHook({
    // Those with a parent come from `await`, or from `then`, which is watched.
    init: (promise, parent) => parent ?? current()?.created(promise),
    settled: (promise) => background.unattended.delete(promise),
  });
  return () => {
    stopHooks();
    process.off('unhandledRejection', rejected).off('rejectionHandled', handled);
    for (const listener of listeners) process.on('unhandledRejection', listener);
  };
}

/** @param {(background: Background) => any} body @returns {any} */
function supervise(body) {
  const background = new Background();
  const restore = divertPromises(background);
  let result;
  try {
    result = scope.run(background, body, background);
  } catch (error) {
    if (!background.isUsed) throw error;
    result = Promise.reject(error);
  } finally {
    if (!background.isUsed) restore();
  }
  if (!background.isUsed) return result;
  background.handled(result);
  return Promise.resolve(result).finally(async () => {
    background.cancelTimers();
    // A failed tick may leave rejections that Node has yet to report.
    await nextTurn();
    background.cancelTimers();
    restore();
  });
}

/**
 * Replaces a property with one whose reads are observed.
 * @param {object} owner
 * @param {string} name
 * @param {(self: any, value: unknown) => unknown} read Returns what the reader gets.
 */
function onRead(owner, name, read) {
  const original = Reflect.get(owner, name);
  Object.defineProperty(owner, name, {
    get() {
      return read(this, original);
    },
    set(value) {
      Object.defineProperty(this, name, { value, writable: true, configurable: true });
    },
  });
}

export function imitateEngine() {
  // This is the only trace that `await` leaves.
  onRead(Promise.prototype, 'constructor', (promise, constructor) => {
    current()?.unattended.delete(promise);
    return constructor;
  });
  for (const name of ['Intl', 'Temporal']) onRead(globalThis, name, (_global, value) => (current() ? undefined : value));
  watchChains(current);
  watchCallbacks(current);
  superviseTicks(supervise);
  refuseLocales(() => current() !== undefined);
}
