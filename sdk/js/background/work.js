// Keeps track of the work that a tick starts and does not await, so that no error gets lost.

/** @typedef {{due: number, repeats: boolean}} Timer */
/** @typedef {<T>(body: (background: Background) => T) => T} Supervise Runs one tick. */

/** How long timers that no promise depends on may delay the end of a tick. */
const GRACE_MS = 1000;

// Tests may replace the global ones.
const { setTimeout, clearTimeout } = globalThis;

/** Resolves once the microtasks have run. @returns {Promise<void>} */
export const nextTurn = () => new Promise((resolve) => setTimeout(resolve));

/** The promises and timers of one tick. */
export class Background {
  /** Whether the tick has used a promise or a callback. */
  isUsed = false;
  /** @type {Set<Promise<unknown>>} The pending promises that nothing waits for. */
  unattended = new Set();
  /** @type {Map<any, Timer>} The timers that have yet to fire, by handle. */
  timers = new Map();
  /** @type {WeakSet<Promise<unknown>>} */
  #handled = new WeakSet();
  /** @type {Map<Promise<unknown>, unknown>} The reasons of rejected promises that have no handler. */
  #rejections = new Map();
  /** @type {unknown[]} What callbacks have thrown. */
  #thrown = [];
  /** @type {((error: unknown) => void) | undefined} */
  #interrupt;
  /** @type {((value?: unknown) => void) | undefined} */
  #wake;

  /** @param {Promise<unknown>} promise */
  created(promise) {
    this.isUsed = true;
    this.unattended.add(promise);
  }

  /** @param {Promise<unknown>} promise */
  handled(promise) {
    this.#handled.add(promise);
    this.unattended.delete(promise);
    this.#rejections.delete(promise);
  }

  /** @param {Promise<unknown>} promise @param {unknown} reason */
  rejected(promise, reason) {
    this.unattended.delete(promise);
    if (!this.#handled.has(promise)) this.#rejections.set(promise, reason);
  }

  /** Calls a callback whose errors have no caller to go to. @param {() => unknown} callback */
  call(callback) {
    try {
      callback();
    } catch (error) {
      this.isUsed = true;
      this.#thrown.push(error);
      this.#interrupt?.(error);
    }
    this.#wake?.();
  }

  /**
   * Settles like the promise, or fails as soon as a callback throws.
   * @template T
   * @param {Promise<T>} promise
   * @returns {Promise<T>}
   */
  interruptible(promise) {
    return new Promise((resolve, reject) => {
      this.#interrupt = reject;
      if (this.#thrown.length > 0) reject(this.#thrown[0]);
      promise.then(resolve, reject);
    });
  }

  /** Waits for the remaining work, and throws the first rejection that nothing has handled. */
  async finish() {
    const graceEnd = performance.now() + GRACE_MS;
    await nextTurn();
    while (this.#needsTimer(graceEnd)) {
      await new Promise((resolve) => (this.#wake = resolve));
      await nextTurn();
    }
    for (const reason of this.#rejections.values()) throw reason;
  }

  cancelTimers() {
    for (const handle of this.timers.keys()) clearTimeout(handle);
    this.timers.clear();
  }

  /** A later timer is usually a timeout that was never cleared. @param {number} graceEnd */
  #needsTimer(graceEnd) {
    return [...this.timers.values()].some(({ due, repeats }) => this.unattended.size > 0 || (!repeats && due <= graceEnd));
  }
}

/**
 * Makes ticks run through a function. It is global, because the SDK may be loaded twice.
 * @param {Supervise} supervise
 */
export function superviseTicks(supervise) {
  Reflect.set(globalThis, Symbol.for('aedile.supervise'), supervise);
}
